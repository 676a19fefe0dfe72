//! The program `faultline`. It chooses the allocator, which a library must leave to its user.

mod memory;

fn main() -> std::process::ExitCode {
    faultline_cli::main(memory::keep_memory)
}
