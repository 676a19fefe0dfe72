//! `cargo xtask man` prints the manual page, which the archive contains.

use std::io::Write;

use clap_mangen::Man;

/// Writes the page of the program, followed by the pages of its commands.
pub fn write(out: &mut dyn Write) -> anyhow::Result<()> {
    let mut program = faultline_cli::command_line();
    program.build();

    Man::new(program.clone()).render(out)?;
    for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
        Man::new(command.clone()).render(out)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_public_commands_have_a_page() {
        let mut page = Vec::new();
        super::write(&mut page).unwrap();

        let page = String::from_utf8(page).unwrap();
        assert!(page.contains(".TH faultline-replay 1"));
        assert!(!page.contains(".TH faultline-simulate 1"));
    }
}
