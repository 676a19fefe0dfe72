//! `faultline help` explains a command or a term of Kafka, or prints a document. This module also
//! lays out `faultline --help`.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, bail};
use clap::error::{ContextKind, ContextValue};
use clap::{Args, CommandFactory};
use faultline_config::nearest;
use faultline_protocol::defect::Defect;
use faultline_run_report::player::chinese_term;
use faultline_run_report::{Confirmed, Language, Look, Mode, glossary, wrap};
use itertools::Itertools as _;

use super::{Cli, Exit, print, stdout_look, symptoms};

/// The headings of `faultline --help`, with their commands. The last heading also gets every
/// command that is not named.
const SECTIONS: [(&str, &[&str]); 5] = [
    (
        "Run, fuzz, replay, learn",
        &["run", "new", "scenarios", "fuzz", "replay", "durability", "learn", "play"],
    ),
    ("Your program and your cluster", &["test", "assess"]),
    ("Real clients", &["serve", "node", "topics", "clients", "check"]),
    ("Search for bugs", &["explore", "shrink", "merge"]),
    ("Other", &["mark", "help", "schema", "completions"]),
];

/// The sections whose commands `faultline --help` describes. It only names the others, so that it
/// fits one screen.
const FIRST_SECTIONS: usize = 2;

/// The path below `docs/` and the text of each document. An installed program has no repository to
/// point at.
const DOCUMENTS: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/documents.rs"));

/// Explain a command, a term such as isr, or a symptom.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline help run                               what a command does
  faultline help isr                               what Kafka means by it
  faultline help only-one-copy                     a failure mode; failures.md has all
  faultline help segment.bytes                     a setting or a metric, with its default
  faultline help messages lost after shutdown      possible causes, and how to tell them apart
  faultline help symptoms                          every symptom
  faultline help terms                             every term, from basic to advanced
  faultline help defects                           the defects that a scenario can switch on
  faultline help documents                         the built-in documents
  faultline help install.md                        one of them")]
pub struct HelpArgs {
    /// A command, a term, a symptom in your own words, or the file name of a document.
    #[arg(value_name = "COMMAND|TERM|SYMPTOM|DOCUMENT")]
    words: Vec<String>,
}

pub fn help(args: &HelpArgs) -> anyhow::Result<Exit> {
    let mut cli = with_sections(SECTIONS.len());
    cli.build();

    let wanted = args.words.join(" ");
    let text = match args.words.first() {
        None => cli.render_long_help().to_string(),
        // A symptom can begin with a command, as in "topics are gone".
        Some(first) if args.words.len() <= 2 && cli.find_subcommand(first).is_some() => {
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
        Some(_) if wanted == "symptoms" => symptoms::list(stdout_look()),
        Some(_) if wanted == "defects" => defects(),
        Some(_) if wanted == "documents" => documents(),
        Some(_) if wanted.ends_with(".md") => document(&wanted)?.to_owned(),
        Some(_) => term(&wanted)?,
    };

    print(&text)?;
    Ok(Exit::AsExpected)
}

/// Returns the command line.
pub fn cli() -> clap::Command {
    with_sections(FIRST_SECTIONS)
}

/// Replaces clap's suggestion for an unknown command. That one misses slips in short words, such as
/// `rn`, and offers hidden commands.
pub(crate) fn with_suggestion(mut error: clap::Error) -> clap::Error {
    if error.kind() != clap::error::ErrorKind::InvalidSubcommand {
        return error;
    }
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };

    // `topics` has commands of its own.
    let cli = Cli::command();
    let mut words_before = std::env::args_os().skip(1).take_while(|word| word != typed.as_str());
    let parent = words_before.find_map(|word| cli.find_subcommand(word)).unwrap_or(&cli);

    let similar = suggestion(typed, parent);
    error.remove(ContextKind::SuggestedSubcommand);
    if let Some(name) = similar {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(name.to_owned()));
    }
    error
}

fn suggestion<'a>(typed: &str, parent: &'a clap::Command) -> Option<&'a str> {
    // These words look like `explore`, but they name what `replay` does.
    if ["explain", "export"].contains(&typed) {
        return public_names(parent).find(|name| *name == "replay");
    }

    let one_slip_away = public_names(parent).find(|name| strsim::osa_distance(typed, name) == 1);
    one_slip_away.or_else(|| nearest(typed, public_names(parent)))
}

fn public_names(cli: &clap::Command) -> impl Iterator<Item = &str> {
    cli.get_subcommands().filter(|command| !command.is_hide_set()).map(clap::Command::get_name)
}

/// The help describes the commands of this many sections, under their headings. clap itself only
/// has a flat list.
fn with_sections(sections: usize) -> clap::Command {
    let cli = Cli::command();
    let mut commands: Vec<&clap::Command> =
        cli.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    commands.sort_by_key(|command| place(command));
    let others =
        commands.split_off(commands.partition_point(|command| place(command).0 < sections));

    let header = cli.get_styles().get_header();
    let mut list = String::new();
    for section in commands.chunk_by(|one, next| place(one).0 == place(next).0) {
        let _ = writeln!(list, "\n{header}{}:{header:#}", SECTIONS[place(section[0]).0].0);
        for command in section {
            let about = command.get_about().cloned().unwrap_or_default();
            let _ = writeln!(list, "  {:<13}{about}", command.get_name());
        }
    }

    let mut end = format!("{header}Options:{header:#}\n{{options}}{{after-help}}");
    if !others.is_empty() {
        end = format!("{header}More commands, which `faultline help` describes:{header:#}\n");
        let names = others.iter().map(|command| command.get_name()).join(", ");
        wrap(&mut end, &names, "  ", Look::plain(80));
    }
    cli.help_template(format!("{{about}}\n\n{{usage-heading}} {{usage}}\n{list}\n{end}"))
}

/// The section of a command, and its position there. A command that no section lists comes last.
fn place(command: &clap::Command) -> (usize, usize) {
    for (section, (_, names)) in SECTIONS.iter().enumerate() {
        if let Some(position) = names.iter().position(|name| *name == command.get_name()) {
            return (section, position);
        }
    }
    (SECTIONS.len() - 1, usize::MAX)
}

fn list() -> String {
    let mut text = String::new();
    for concept in glossary::concepts() {
        let _ = writeln!(text, "{}", concept.name);
        wrap(&mut text, &concept.meaning(), "  ", stdout_look());
    }
    text
}

fn defects() -> String {
    let look = stdout_look();
    let mut text = String::new();
    for defect in Defect::ALL {
        let _ = writeln!(text, "{}", look.bold(defect.name()));
        wrap(&mut text, defect.sentence(), "  ", look);
        wrap(&mut text, &format!("Source: {}", defect.source()), "  ", look);
        if let Some(scenario) = defect.scenario() {
            let _ = writeln!(text, "  To see it: faultline run {scenario}");
        }
    }

    let usage = format!(
        "Each of these {} defects breaks one of Kafka's rules in one place. A scenario switches \
         one on with defects = [\"NAME\"] in [cluster]. With defects = [\"none\", \"NAME\"] in \
         [matrix], it runs with and without it.",
        Defect::ALL.len()
    );
    text.push('\n');
    wrap(&mut text, &usage, "", look);
    text
}

fn documents() -> String {
    let title = |text: &'static str| {
        text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or_default()
    };
    DOCUMENTS.iter().map(|(path, text)| format!("{path:<43} {}\n", title(text))).collect()
}

/// The file name is enough, so a message stays right when a document moves to another folder.
pub fn document(wanted: &str) -> anyhow::Result<&'static str> {
    let by_name = || {
        DOCUMENTS
            .iter()
            .find(|(path, _)| Path::new(path).file_name() == Path::new(wanted).file_name())
    };
    let found = DOCUMENTS.iter().find(|(path, _)| *path == wanted).or_else(by_name);
    Ok(found
        .with_context(|| format!("no document `{wanted}`; `faultline help documents` lists them"))?
        .1)
}

fn term(wanted: &str) -> anyhow::Result<String> {
    let mode = wanted.replace(' ', "-").parse().ok().map(failure_mode);
    let mode = mode.or_else(|| Defect::named(wanted).map(defect));
    let Some(concept) = glossary::find(wanted) else {
        if let Some(text) = mode {
            return Ok(text);
        }
        let chinese =
            chinese_term(wanted).map(|term| format!("{}\n  {}\n", term.name, term.meaning));
        if let Some(text) = chinese.or_else(|| reference_rows(wanted)) {
            return Ok(text);
        }
        let is_named =
            |mode: &&Mode| mode.search_words().iter().any(|word| word.eq_ignore_ascii_case(wanted));
        let named = Mode::ALL.iter().filter(is_named).map(|mode| failure_mode(*mode)).join("\n");
        if !named.is_empty() {
            return Ok(named);
        }
        let cli = Cli::command();
        let commands = public_names(&cli).chain(["terms", "symptoms", "defects", "documents"]);
        let terms = glossary::concepts().flat_map(|concept| concept.names().collect::<Vec<_>>());
        let names = commands.chain(terms).chain(Mode::ALL.iter().map(|mode| mode.name()));

        // A symptom often resembles a term, so only a slip is corrected before the search.
        let near = nearest(wanted, names);
        let is_slip = near.is_some_and(|near| strsim::osa_distance(wanted, near) <= 2);
        if !is_slip && let Some(text) = symptoms::closest(wanted, stdout_look()) {
            return Ok(text);
        }

        if let Some(near) = near {
            bail!("no command or term `{wanted}`; did you mean `{near}`?");
        }
        bail!(
            "no command or term `{wanted}`; `faultline help terms` lists the terms, and \
             `faultline help symptoms` the symptoms"
        );
    };
    let mut text = format!("{}\n", concept.name);
    wrap(&mut text, &concept.meaning(), "  ", stdout_look());
    if let Some(scenario) = concept.scenario() {
        let _ = writeln!(text, "\nTo see it: faultline run {scenario}");
    }
    Ok(text + &mode.map(|mode| format!("\n{mode}")).unwrap_or_default())
}

fn failure_mode(mode: Mode) -> String {
    let mut text = format!("Failure mode: {}\n", Language::English.mode_name(mode));
    for paragraph in describe(mode) {
        wrap(&mut text, &paragraph, "  ", stdout_look());
    }
    for observation in symptoms::observations(mode) {
        wrap(&mut text, &format!("On a real cluster: {observation}"), "  ", stdout_look());
    }
    if let Some(scenario) = mode.scenario() {
        let _ = writeln!(text, "\nTo see it: faultline run {scenario}");
    }
    text
}

/// The entry of a defect that a scenario can switch on.
fn defect(defect: Defect) -> String {
    let releases = match defect.releases() {
        releases if releases.any() => format!("Real Kafka has it ({releases})."),
        _ => "No release of Kafka has it.".to_owned(),
    };
    let mut text = format!("Defect: {}\n", defect.name());
    for paragraph in [defect.sentence(), &releases, &format!("Source: {}.", defect.source())] {
        wrap(&mut text, paragraph, "  ", stdout_look());
    }

    if let Some(page) = defect.page() {
        text += &format!("\nMore: faultline help {page}.md");
    }
    if let Some(scenario) = defect.scenario() {
        text += &format!("\nTo see it: faultline run {scenario}\n");
    }
    text
}

/// The entry of a mode in the catalogue, as paragraphs.
fn describe(mode: Mode) -> Vec<String> {
    let mut paragraphs = vec![Language::English.mode_rule(mode)];
    if let Some(fix) = Language::English.mode_fix(mode) {
        paragraphs.push(format!("Fix: {fix}"));
    }
    if let Some(confirmed) = mode.defect() {
        paragraphs.push(match confirmed {
            Confirmed::On(releases) => format!(
                "A known defect of Kafka, seen on {releases}. More: `faultline help {}.md`.",
                mode.name()
            ),
            Confirmed::Nowhere => {
                "A defect of Kafka that is not confirmed. More: `faultline help unconfirmed.md`."
                    .to_owned()
            }
        });
    }

    let false_fixes = mode.false_fixes().iter().map(|fix| fix.words()).collect_vec();
    if !false_fixes.is_empty() {
        paragraphs.push(format!("Does not help: {}.", false_fixes.join("; ")));
    }
    if !mode.search_words().is_empty() {
        paragraphs.push(format!("Also known by: {}.", mode.search_words().join("; ")));
    }
    paragraphs
}

/// Returns the rows of the reference that describe a setting, a key, a metric or a defect.
fn reference_rows(wanted: &str) -> Option<String> {
    let pages = ["scenario-reference.md", "properties.md", "known-defects.md"];
    let found = pages.into_iter().filter_map(|page| rows_in(page, wanted)).collect_vec();
    if found.is_empty() { None } else { Some(found.join("\n")) }
}

fn rows_in(page: &str, wanted: &str) -> Option<String> {
    let mut text = String::new();
    let mut heading = "";
    let mut columns = Vec::new();
    for line in document(page).ok()?.lines() {
        let cells: Vec<&str> = line.trim_matches(['|', ' ']).split(" | ").collect();
        if !line.starts_with('|') {
            if let Some(title) = line.strip_prefix('#') {
                heading = title.trim_start_matches(['#', ' ']);
            }
            columns.clear();
        } else if columns.is_empty() {
            columns = cells;
        } else if cells[0].contains(&format!("`{wanted}`")) {
            let _ = writeln!(text, "{} ({heading})", cells[0]);
            for (column, cell) in columns.iter().zip(cells).skip(1) {
                wrap(&mut text, cell, &format!("  {column}: "), stdout_look());
            }
        }
    }

    if text.is_empty() {
        return None;
    }
    Some(format!("{}\nMore: faultline help {page}\n", text.replace('`', "")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_on_failures_has_the_catalogue() {
        const MARKER: &str = "<!-- generated: modes -->\n";
        let root = Path::new(env!("FAULTLINE_ROOT"));
        let old = std::fs::read_to_string(root.join("docs/reference/failures.md")).unwrap();
        let mut new = old.split_once(MARKER).unwrap().0.to_owned() + MARKER;
        let files = faultline_scenario::find_files(&[root.join("scenarios")]).unwrap();
        // The defects of Kafka have their own pages.
        for mode in Mode::ALL.iter().filter(|mode| mode.defect().is_none()) {
            let _ = writeln!(new, "\n### {}\n", mode.name());
            for paragraph in entry(*mode) {
                let _ = writeln!(
                    new,
                    "- {}",
                    paragraph.replace("__consumer_offsets", "`__consumer_offsets`")
                );
            }
            if let Some(name) = mode.scenario() {
                let file = files.iter().find(|it| it.file_stem().unwrap() == name).expect(name);
                let _ = writeln!(
                    new,
                    "- Scenario: [{name}](../../{}).",
                    file.strip_prefix(root).unwrap().to_str().unwrap().replace('\\', "/")
                );
            }
        }
        if new != old {
            assert!(std::env::var_os("FAULTLINE_BLESS").is_some(), "stale: set FAULTLINE_BLESS=1");
            std::fs::write(root.join("docs/reference/failures.md"), new).unwrap();
        }
    }

    /// The other search words are for `faultline help`, so the document has only names of errors.
    fn entry(mode: Mode) -> Vec<String> {
        let mut paragraphs = describe(mode);
        paragraphs.retain(|paragraph| !paragraph.starts_with("Also known by: "));

        let errors = mode.search_words().iter().filter(|word| is_error(word)).join(", ");
        if !errors.is_empty() {
            paragraphs.push(format!("Errors: {errors}."));
        }
        paragraphs
    }

    fn is_error(word: &str) -> bool {
        word.ends_with("Exception") || (word.contains('_') && word == word.to_uppercase())
    }

    #[test]
    fn every_failure_mode_is_explained() {
        for mode in Mode::ALL {
            let text = term(mode.name()).unwrap();
            assert!(text.contains("\n  Fix: ") || text.contains("not confirmed"), "{mode:?}");
        }
        for defect in Defect::ALL {
            assert!(term(defect.name()).unwrap().contains("\n  Source: "), "{defect:?}");
            assert!(defect.page().is_none_or(|page| document(&format!("{page}.md")).is_ok()));
        }
    }

    #[test]
    fn settings_metrics_and_chinese_terms_are_explained() {
        for (word, said) in [
            ("lost", "no longer exist"),
            ("reprocessed", "more than once"),
            ("duplicated", "Duplicated record"),
            ("segment.bytes", "Default: 1073741824"),
            ("auto.offset.reset", "(Consumer: config"),
            ("session.timeout.ms", "Default: 45000"),
            ("session timeout", "Session timeout"),
            ("kraft", "KRaft"),
            ("CommitFailedException", "evicted while processing"),
            ("zookeeper", "KRaft"),
            ("lso", "Last stable offset"),
            ("分区", "Topic 分成若干分区"),
            ("纪元", "Leader epoch"),
        ] {
            let text = term(word).unwrap();
            assert!(text.contains(said), "{word}: {text}");
        }
        assert!(term("segment.bites").is_err());
    }

    #[test]
    fn the_program_contains_every_document_that_a_message_or_a_scenario_names() {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rhoE", r"faultline help [a-z-]+\.md", "src", "scenarios"])
            .current_dir(env!("FAULTLINE_ROOT"));
        let mut commands = String::from_utf8(grep.output().unwrap().stdout).unwrap();
        assert!(commands.contains("history-format.md"), "{commands}");
        commands.extend(
            faultline_checker::Cause::ALL.iter().filter_map(|cause| Some(cause.help()? + "\n")),
        );
        for command in commands.lines() {
            document(command.trim_start_matches("faultline help ")).unwrap();
        }
        assert!(document("no-such-page.md").is_err());
    }

    #[test]
    fn the_help_lists_every_visible_command_once_and_those_to_start_with_first() {
        let mut cli = with_sections(SECTIONS.len());
        let help = cli.render_help().to_string();
        let (list, _) = help.split_once("Options:").expect("the options follow the commands");
        let mut listed: Vec<&str> =
            list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
        assert_eq!(listed[..SECTIONS[0].1.len()], *SECTIONS[0].1);
        let visible = cli.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(clap::Command::get_name).collect();
        listed.sort_unstable();
        visible.sort_unstable();
        assert_eq!(listed, visible);
        for name in SECTIONS.iter().flat_map(|(_, names)| *names) {
            assert!(cli.find_subcommand(name).is_some(), "there is no command {name}");
        }
    }
}
