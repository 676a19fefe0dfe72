//! `faultline help`: what a command does, or what a term of Kafka means.

use std::fmt::Write as _;

use anyhow::bail;
use clap::{Args, CommandFactory};
use faultline_config::nearest;
use faultline_report::{glossary, wrap};

use super::{Cli, Exit, print, stdout_look};

/// Explain a command, or a term such as isr.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline help run                               what a command does
  faultline help isr                               what Kafka means by it
  faultline help terms                             every term, in the order in which one needs them")]
pub struct HelpArgs {
    /// A command or a term.
    #[arg(value_name = "COMMAND|TERM")]
    words: Vec<String>,
}

pub fn help(args: &HelpArgs) -> anyhow::Result<Exit> {
    let mut cli = Cli::command();
    cli.build();
    let wanted = args.words.join(" ");
    let text = match args.words.first() {
        None => cli.render_long_help().to_string(),
        Some(first) if cli.find_subcommand(first).is_some() => {
            let mut command = cli.find_subcommand(first).expect("just found").clone();
            for word in &args.words[1..] {
                let Some(below) = command.find_subcommand(word) else {
                    bail!("`faultline {first}` has no command `{word}`");
                };
                command = below.clone();
            }
            command.render_long_help().to_string()
        }
        Some(_) if wanted == "terms" => list(),
        Some(_) => term(&wanted)?,
    };
    print(&text)?;
    Ok(Exit::AsExpected)
}

fn list() -> String {
    let mut text = String::new();
    for concept in glossary::concepts() {
        let _ = writeln!(text, "{}", concept.name);
        wrap(&mut text, &concept.meaning(), "  ", stdout_look());
    }
    text
}

fn term(wanted: &str) -> anyhow::Result<String> {
    let Some(concept) = glossary::find(wanted) else {
        let cli = Cli::command();
        let commands = cli.get_subcommands().map(clap::Command::get_name);
        let terms = glossary::concepts().flat_map(|concept| concept.names().collect::<Vec<_>>());
        match nearest(wanted, commands.chain(terms)) {
            Some(near) => bail!("no command or term `{wanted}`; did you mean `{near}`?"),
            None => bail!("no command or term `{wanted}`; `faultline help terms` lists the terms"),
        }
    };
    let mut text = format!("{}\n", concept.name);
    wrap(&mut text, &concept.meaning(), "  ", stdout_look());
    if let Some(scenario) = concept.scenario() {
        let _ = writeln!(text, "\nTo see it: faultline run {scenario}");
    }
    Ok(text)
}
