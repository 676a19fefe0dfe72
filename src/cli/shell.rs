//! `faultline completions` describes the command line to a shell.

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

pub fn completions(args: &CompletionsArgs) -> anyhow::Result<Exit> {
    // clap_complete would also offer the hidden commands.
    let cli = Cli::command();
    let mut public = clap::Command::new("faultline")
        .version(env!("CARGO_PKG_VERSION"))
        .disable_help_subcommand(true)
        .args(cli.get_arguments())
        .subcommands(cli.get_subcommands().filter(|command| !command.is_hide_set()));

    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut public, "faultline", &mut script);
    print(&String::from_utf8(script)?)?;
    Ok(Exit::AsExpected)
}
