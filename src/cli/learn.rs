//! `faultline learn` shows lessons about Kafka. Each lesson is a simulated run to watch in the
//! browser.

use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use faultline_report::folder::OutputFolder;
use faultline_scenario::{Shipped, ShippedScenario};
use faultline_teach::homework;
use faultline_teach::lesson::{self, Lesson, course};

use super::{Exit, folders, inform, open_page, print, stdout_look};

/// Learn how Kafka keeps or loses records, in animated lessons.
///
/// Without NUMBER, it lists the lessons. A lesson is a page in English and Chinese, with a
/// simulated run that pauses where something happens. It needs no network. In a terminal, the page
/// opens in the browser.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline learn                                  the list
  faultline learn 0                                what Kafka is
  faultline learn 3                                lesson 3
  faultline learn compaction                       the lesson on that
  faultline learn 3 --out lesson.html              only write the page
  faultline learn 3 --print > mine.toml            its scenario, to change it
  faultline learn 1a-keep-orders --print           the file of a homework
  faultline learn my/lesson.toml                   one of your own; see `faultline help
                                                   course.md`")]
pub struct LearnArgs {
    /// Number of the lesson, a word of its title, or a scenario file with stops.
    #[arg(value_name = "NUMBER|FILE")]
    lesson: Option<String>,
    /// Write only this page, and do not open it. Without NUMBER, write all lessons into this
    /// directory.
    #[arg(long, value_name = "FILE|DIR")]
    out: Option<PathBuf>,
    /// Print the scenario file of the lesson instead.
    #[arg(long, requires = "lesson", conflicts_with = "out")]
    print: bool,
}

pub fn learn(args: &LearnArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let lessons: Vec<&ShippedScenario> = lesson::shipped(shipped).collect();
    let Some(wanted) = &args.lesson else {
        print(&list(&lessons)?)?;
        if let Some(directory) = &args.out {
            write_course(directory, shipped)?;
            inform(&format!("lessons: {}", directory.join(course::INDEX).display()));
        }
        return Ok(Exit::AsExpected);
    };

    if let Some(homework) = homework::shipped(wanted) {
        anyhow::ensure!(
            args.print,
            "{wanted} is homework: open it with `faultline play {wanted}`, or add --print"
        );
        print(homework.text)?;
        return Ok(Exit::AsExpected);
    }

    let last = lessons.len() - 1;
    let number = match wanted.parse::<usize>() {
        Ok(number) => Some(number),
        Err(_) if Path::new(wanted).exists() || wanted.contains(['.', '/']) => None,
        Err(_) => Some(number_of(wanted, &lessons)?),
    };
    let (name, text) = match number.and_then(|number| lessons.get(number)) {
        Some(shipped) => (shipped.name.to_owned(), shipped.text.to_owned()),
        None if number.is_some() => {
            bail!("there is no lesson {wanted}; they are numbered from 0 to {last}")
        }
        None => {
            let path = Path::new(wanted);
            let text = faultline_scenario::read_text(path)
                .with_context(|| format!("cannot read {wanted}"))?;
            let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
            (stem.unwrap_or_else(|| wanted.clone()), text)
        }
    };
    if args.print {
        print(&text)?;
        return Ok(Exit::AsExpected);
    }

    let lesson = Lesson::parse(&name, &text)?;
    super::admission::admit_whole(&lesson.scenario)?;

    let course_folder = folders::default_for("lessons");
    let path = match &args.out {
        Some(out) => out.clone(),
        None if number.is_some() => course_folder.join(format!("{name}.html")),
        // A changed copy must not replace a page of the course.
        None => folders::default_for(&name).join("lesson.html"),
    };
    if number.is_some() && args.out.is_none() {
        // The page links to its neighbours and to the list, so all lessons are written.
        write_course(&course_folder, shipped)?;
    } else {
        let (tabs, differences) = lesson.play_changed()?;
        for what in &differences {
            inform(&format!("warning: {what}"));
        }
        if !differences.is_empty() {
            inform("The page shows the changed run. Its texts may no longer be true.");
        }
        let page = lesson.page(&tabs, number.map(|number| (number, last)), None);
        OutputFolder::current().write(&path, page)?;
    }

    inform(&format!("lesson: {}", path.display()));
    if args.out.is_none() && io::stdout().is_terminal() {
        open_page(&path);
    }
    Ok(Exit::AsExpected)
}

/// Finds the one lesson that has a word in its name, or else in its title.
fn number_of(word: &str, lessons: &[&ShippedScenario]) -> anyhow::Result<usize> {
    let word = word.to_lowercase();
    let mut by_name = Vec::new();
    let mut by_title = Vec::new();
    for (number, shipped) in lessons.iter().enumerate() {
        let title = Lesson::parse(shipped.name, shipped.text)?.title;
        let line = format!("{number:>4}  {}", title[stdout_look().language.code()]);
        if shipped.name.contains(&word) {
            by_name.push((number, line));
        } else if title.values().any(|title| title.to_lowercase().contains(&word)) {
            by_title.push((number, line));
        }
    }

    match if by_name.is_empty() { &by_title[..] } else { &by_name[..] } {
        [(number, _)] => Ok(*number),
        [] => bail!("there is no lesson or file `{word}`; `faultline learn` lists the lessons"),
        several => {
            let lines = Vec::from_iter(several.iter().map(|(_, line)| line.as_str()));
            bail!("several lessons are about `{word}`, so give a number:\n{}", lines.join("\n"))
        }
    }
}

fn write_course(directory: &Path, shipped: Shipped) -> anyhow::Result<()> {
    let folder = OutputFolder::new(directory);
    let files = course::files(shipped)?;
    folder.check(files.iter().map(|(name, _)| name))?;

    for (name, text) in &files {
        folder.write(name, text)?;
    }
    Ok(())
}

fn list(lessons: &[&ShippedScenario]) -> anyhow::Result<String> {
    let language = stdout_look().language.code();
    let (homework, start) = match language {
        "zh" => ("作业：", "没接触过 Kafka：faultline learn 0\n已有基础：faultline learn 1"),
        _ => (
            "homework: ",
            "If Kafka is new to you: faultline learn 0\nOtherwise: faultline learn 1",
        ),
    };

    let mut text = String::new();
    for (index, shipped) in lessons.iter().enumerate() {
        let lesson = Lesson::parse(shipped.name, shipped.text)?;
        if let Some(lecture) = &lesson.lecture {
            let _ = writeln!(text, "\n{}", stdout_look().bold(&lecture[language]));
        }
        let _ = writeln!(text, "{index:>4}  {}", lesson.title[language]);
        if let Some(of) = lesson.homework {
            let _ = writeln!(text, "        {homework}faultline play {}", of.name);
        }
    }
    Ok(format!("{}\n{start}\n", text.trim_start()))
}
