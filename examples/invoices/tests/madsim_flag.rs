//! Without the flag, `crash.rs` is empty and passes. This file then makes `cargo madsim` fail.

#[cfg(not(madsim))]
compile_error!("RUSTFLAGS replaces the flag of `cargo madsim`, so add `--cfg madsim` to it");
