//! `faultline learn` shows lessons about Kafka. Each lesson has simulated runs for the browser.

use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::page::opening_in;
use faultline_scenario::Shipped;
use faultline_scenario::escape::printable_path;
use faultline_teach::chapter::Chapter;
use faultline_teach::course::{self, Course};
use faultline_teach::homework;
use faultline_teach::lesson::Lesson;

use super::{Exit, asked_language, folders, inform, open_page, pool, print, stdout_look};

/// Learn how Kafka keeps or loses records, in animated lessons.
///
/// Without NUMBER, it lists the lessons. A lesson is a page in English and Chinese. In the first
/// eight, you drag the moment of a failure. The others play a simulated run step by step. They need
/// no network. In a terminal, the page opens in the browser.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline learn                                  the list
  faultline learn 1                                pull the plug of a Kafka server
  faultline learn 9                                lesson 9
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
    let course = Course::of(shipped)?;
    let Some(wanted) = &args.lesson else {
        print(&list(&course))?;
        if let Some(directory) = &args.out {
            write_course(directory, &course)?;
            inform(&format!("lessons: {}", printable_path(&directory.join(course::INDEX))));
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

    let last = course.files.len();
    let number = match wanted.parse::<usize>() {
        Ok(number) => Some(number),
        Err(_) if Path::new(wanted).exists() || wanted.contains(['.', '/']) => None,
        Err(_) => Some(number_of(wanted, &course)?),
    };
    let (name, text) = match number.and_then(|number| course.files.get(number.checked_sub(1)?)) {
        Some(shipped) => (shipped.name.to_owned(), shipped.text.to_owned()),
        None if number.is_some() => {
            bail!("there is no lesson {wanted}; they are numbered from 1 to {last}")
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

    let course_folder = folders::default_for("lessons");
    let path = match &args.out {
        Some(out) => out.clone(),
        None if number.is_some() => course_folder.join(format!("{name}.html")),
        // A changed copy must not replace a page of the course.
        None => folders::default_for(&name).join("lesson.html"),
    };
    if number.is_some() && args.out.is_none() {
        // The page links to its neighbours and to the list, so all lessons are written.
        write_course(&course_folder, &course)?;
    } else {
        let page = page_of(&name, &text, number.map(|number| (number, last)))?;
        OutputFolder::current().write(&path, opening_in(asked_language(), &page))?;
    }

    inform(&format!("lesson: {}", printable_path(&path)));
    if args.out.is_none() && io::stdout().is_terminal() {
        open_page(&path);
    }
    Ok(Exit::AsExpected)
}

/// A page that needs no other. A shipped lesson has a `number`: its own, and that of the last one.
fn page_of(name: &str, text: &str, number: Option<(usize, usize)>) -> anyhow::Result<String> {
    if Chapter::is_in(text) {
        let chapter = Chapter::parse(name, text)?;
        super::admission::admit_whole(&chapter.scenario)?;
        let played = chapter.play(&pool::of(None))?;
        return Ok(chapter.page(&played, number.map(|(own, _)| own)));
    }

    let lesson = Lesson::parse(name, text)?;
    super::admission::admit_whole(&lesson.scenario)?;
    let (tabs, differences) = lesson.play_changed()?;
    for what in &differences {
        inform(&format!("warning: {what}"));
    }
    if !differences.is_empty() {
        inform("The page shows the changed run. Its texts may no longer be true.");
    }
    Ok(lesson.page(&tabs, number, None))
}

/// Finds the one lesson that has a word in its name, or else in its title.
fn number_of(word: &str, course: &Course) -> anyhow::Result<usize> {
    let word = word.to_lowercase();
    let mut by_name = Vec::new();
    let mut by_title = Vec::new();
    for ((number, shipped), entry) in (1..).zip(&course.files).zip(course.entries()) {
        let title = entry.title;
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

fn write_course(directory: &Path, course: &Course) -> anyhow::Result<()> {
    let folder = OutputFolder::new(directory);
    let files = course.pages(&pool::of(None), None)?;
    folder.check(files.iter().map(|(name, _)| name))?;

    for (name, text) in &files {
        folder.write(name, opening_in(asked_language(), text))?;
    }
    Ok(())
}

fn list(course: &Course) -> String {
    let language = stdout_look().language.code();
    let (homework, start) = match language {
        "zh" => ("作业：", "从这里开始：faultline learn 1"),
        _ => ("homework: ", "Begin with: faultline learn 1"),
    };

    let mut text = String::new();
    for (number, entry) in (1..).zip(course.entries()) {
        if let Some(subject) = &entry.subject {
            let _ = writeln!(text, "\n{}", stdout_look().bold(&subject[language]));
        }
        let _ = writeln!(text, "{number:>4}  {}", entry.title[language]);
        if let Some(of) = entry.homework {
            let _ = writeln!(text, "        {homework}faultline play {}", of.name);
        }
    }
    format!("{}\n{start}\n", text.trim_start())
}
