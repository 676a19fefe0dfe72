//! `faultline site`: a static web site with the playground, the lessons, the gallery and the documents.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use faultline_apps::site::{Document, Site};
use faultline_scenario::Shipped;

use super::Exit;

/// Where cargo puts the module.
const MODULE: &str = "target/wasm32-unknown-unknown/web/faultline.wasm";
const BUILD: &str = "\
rustup target add wasm32-unknown-unknown
  cargo rustc --lib --crate-type cdylib --profile web --target wasm32-unknown-unknown";

/// Write a web site: the playground, the lessons, the gallery and the documents.
///
/// The site consists of files only, so any web server can host it, under any path. Its pages load nothing from elsewhere.
/// The playground runs the simulator in the visitor's browser. For that it needs a WebAssembly module, which is built
/// separately. Run this in Faultline's repository, because the documents are read from there.
#[derive(Args, Debug)]
#[command(after_help = format!("\
Examples:
  faultline site public
  faultline site public --no-playground            without the module
  python3 -m http.server --directory public        to look at it

To build the module (needs clang):
  {BUILD}"))]
pub struct SiteArgs {
    /// Directory for the site. Files of an earlier one are replaced.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The simulator as a WebAssembly module.
    #[arg(long, value_name = "FILE", default_value = MODULE)]
    module: PathBuf,
    /// Leave the playground out.
    #[arg(long, conflicts_with = "module")]
    no_playground: bool,
}

pub fn site(args: &SiteArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let module = if args.no_playground { None } else { Some(read_module(&args.module)?) };
    let files = Site { shipped, documents: &documents()?, module: module.as_deref() }.files()?;
    for (path, content) in &files {
        let path = args.directory.join(path);
        let place = || format!("cannot write {}", path.display());
        fs::create_dir_all(path.parent().unwrap_or(&args.directory)).with_context(place)?;
        fs::write(&path, content).with_context(place)?;
    }
    let _ = writeln!(io::stderr(), "site: {}", args.directory.join("index.html").display());
    Ok(Exit::AsExpected)
}

/// README, ARCHITECTURE, and everything in `docs` and in the gallery.
fn documents() -> anyhow::Result<Vec<Document>> {
    let mut paths = ["README.md", "ARCHITECTURE.md", "docs", "reports/gallery"].map(PathBuf::from).to_vec();
    let mut documents = Vec::new();
    while let Some(path) = paths.pop() {
        let place = || format!("cannot read {}: run this in Faultline's repository", path.display());
        if path.is_dir() {
            for entry in fs::read_dir(&path).with_context(place)? {
                paths.push(entry.with_context(place)?.path());
            }
        } else {
            let text = fs::read_to_string(&path).with_context(place)?;
            documents.push(Document { path: path.display().to_string(), text });
        }
    }
    documents.sort_by(|one: &Document, other| one.path.cmp(&other.path));
    Ok(documents)
}

fn read_module(path: &Path) -> anyhow::Result<Vec<u8>> {
    let module = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => bail!(
            "the playground needs the simulator as a WebAssembly module, and there is no {}\n\
             To build it (needs clang):\n  {BUILD}\n\
             To leave the playground out, add --no-playground.",
            path.display()
        ),
        read => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let has = |text: &[u8]| module.windows(text.len()).any(|part| part == text);
    if !module.starts_with(b"\0asm") || !has(b"faultline_respond") {
        bail!("{} is not Faultline's WebAssembly module", path.display());
    }
    Ok(module)
}
