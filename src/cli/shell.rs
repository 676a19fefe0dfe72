//! `faultline completions` and `faultline man` describe the command line to a shell and to `man`.

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::{Cli, Exit, print};

/// Print a completion script for a shell.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline completions bash > ~/.local/share/bash-completion/completions/faultline
  faultline completions zsh > ~/.zfunc/_faultline
  faultline completions fish > ~/.config/fish/completions/faultline.fish")]
pub struct CompletionsArgs {
    shell: Shell,
}

/// Print the manual page.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline man > ~/.local/share/man/man1/faultline.1")]
pub struct ManArgs {}

pub fn completions(args: &CompletionsArgs) -> anyhow::Result<Exit> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "faultline", &mut script);
    print(&String::from_utf8(script)?)?;
    Ok(Exit::AsExpected)
}

/// Prints the page of the program, followed by the pages of its commands.
pub fn man() -> anyhow::Result<Exit> {
    let mut page = Vec::new();
    let mut cli = Cli::command();
    cli.build();
    clap_mangen::Man::new(cli.clone()).render(&mut page)?;
    for command in cli.get_subcommands().filter(|command| !command.is_hide_set()) {
        clap_mangen::Man::new(command.clone()).render(&mut page)?;
    }
    print(&String::from_utf8(page)?)?;
    Ok(Exit::AsExpected)
}
