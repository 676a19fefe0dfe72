//! `faultline new` writes a scenario to begin with.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use faultline_scenario::escape::printable;
use faultline_scenario::{Needs, Shipped};

use super::{Exit, choice, print};

/// Write a commented starter scenario to edit and run.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline new                                    writes my-scenario.toml
  faultline new zones --from rack-aware-power-loss copies a shipped scenario to zones.toml

Exit codes:
  0  the file is written
  2  wrong usage, the file exists, or --from names no scenario")]
pub struct NewArgs {
    /// The file to write. The default extension is .toml, and an existing file is never
    /// overwritten.
    #[arg(value_name = "FILE", default_value = "my-scenario.toml")]
    file: PathBuf,
    /// Begin with this scenario: a file, or a name that `faultline scenarios` lists.
    #[arg(long, value_name = "NAME")]
    from: Option<PathBuf>,
}

pub fn new(NewArgs { file, from }: NewArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let (text, needs) = match from {
        Some(name) => {
            let source = shipped.find(&name)?;
            let needs = source.load()?.needs();
            let text = source.text().with_context(|| format!("cannot read {}", name.display()))?;
            (choice::public(&text), needs)
        }
        None => (include_str!("first.toml").to_owned(), Needs::default()),
    };

    let file = if file.extension().is_some() { file } else { file.with_extension("toml") };
    let path = file.to_string_lossy();
    let name = printable(&path);
    match File::create_new(&file).and_then(|mut created| created.write_all(text.as_bytes())) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            anyhow::bail!("{name} exists already. Give another name: faultline new NAME")
        }
        written => written.with_context(|| format!("cannot write {name}"))?,
    }

    print(&format!("Wrote {name}. To run it: {}\n", needs.run_command(&path)))?;
    Ok(Exit::AsExpected)
}
