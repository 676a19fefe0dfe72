//! `faultline assess`: which topics of a cluster lose records or stop, and what to change.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use faultline_assess::{AssessError, Assessment, Baseline, Restarts, Rule, View};
use faultline_cli::tools::assess::{AssessArgs, Format};
use faultline_cli::{Exit, announce_report, complain, pool, print, schema, stdout_look, to_json};
use faultline_inventory::{Inputs, Inventory};
use faultline_run_report::Text;
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::page::{self, Origin};
use faultline_scenario::FileKind;
use faultline_scenario::escape::shell_word;

/// Only an assessment with something to fix has these files.
const FIXES: [&str; 2] = [SCRIPT, "reassignment.json"];
const SCRIPT: &str = "fixes.sh";

pub fn assess(args: &AssessArgs) -> anyhow::Result<Exit> {
    let rules = rules(args)?;
    let baseline = args.baseline.as_deref().map(baseline).transpose()?;
    let out = OutputFolder::new(folder_of_report(args));
    let node = args
        .restart
        .as_deref()
        .map(str::parse)
        .transpose()
        .map_err(|why| anyhow!("--restart: {why}"))?;

    if node.is_none() {
        out.check(["report.json", "report.md", "report.html", "topics.svg", "cluster.toml"])?;
        out.check(fixes_to_replace(args, &out))?;
    }

    let inventory = inventory(args)?;
    if let Some(node) = node {
        return restart(&Restarts::of(&inventory).only(node), args.format);
    }

    let mut assessment = match Assessment::of(&inventory, args.seeds, &pool::of(args.jobs)) {
        Ok(assessment) => assessment,
        Err(AssessError::Scenario(mistakes)) => return Err(mistakes.into()),
        Err(large @ AssessError::TooLarge(_)) => return Err(large.into()),
        Err(unfinished @ AssessError::Unfinished(_)) => {
            complain(&unfinished.to_string());
            return Ok(Exit::Broken);
        }
    };
    assessment.policy = rules
        .iter()
        .map(|rule| rule.check(&assessment))
        .collect::<Result<_, _>>()
        .map_err(|error| anyhow!(error))?;
    assessment.comparison = baseline.map(|baseline| baseline.compare(&assessment));

    let view = View {
        directory: out.path().display().to_string(),
        is_verbose: args.verbose,
        language: stdout_look().language,
    };
    write(args, &out, &assessment, &view)?;
    print(&match args.format {
        Format::Human | Format::Markdown if let Some(changes) = assessment.changes(&view) => {
            changes
        }
        Format::Human => assessment.text(stdout_look(), &view),
        Format::Markdown => assessment.markdown(&view),
        Format::Json => to_json(&assessment)?,
        Format::Junit => assessment.junit()?,
    })?;
    announce_report(&out.path_of("report.html"), args.open);

    Ok(if assessment.fails() {
        Exit::Unexpected
    } else if assessment.cannot_tell() {
        Exit::Usage
    } else {
        Exit::AsExpected
    })
}

/// Chooses the folder for the report. The baseline must not be overwritten, or the same comparison
/// would pass the second time.
fn folder_of_report(args: &AssessArgs) -> PathBuf {
    let baseline = args.baseline.as_ref().and_then(|path| path.canonicalize().ok());
    if baseline.is_some() && baseline == args.out.join("report.json").canonicalize().ok() {
        return args.out.join("compared");
    }
    args.out.clone()
}

fn restart(restarts: &Restarts, format: Format) -> anyhow::Result<Exit> {
    let mut text = String::new();
    let look = stdout_look();
    match format {
        Format::Json => text = to_json(restarts)?,
        Format::Junit => bail!("--restart answers by its exit code, and has no JUnit report"),
        Format::Human | Format::Markdown => {
            for line in restarts.answers() {
                faultline_run_report::wrap(&mut text, line.get(look.language), "", look);
            }
            text += &format!("{}\n", restarts.not_looked_at.get(look.language));
        }
    }
    print(&text)?;

    match restarts.nodes[0].safe {
        Some(true) => Ok(Exit::AsExpected),
        Some(false) => Ok(Exit::Unexpected),
        None => Ok(Exit::Usage),
    }
}

fn baseline(path: &Path) -> anyhow::Result<Baseline> {
    let place = || format!("--baseline {}", path.display());
    let json = read(FileKind::Report, path)?;
    schema::ensure_known(&json).with_context(place)?;
    serde_json::from_str(&json)
        .with_context(|| format!("{} is no report.json of `faultline assess`", place()))
}

fn read(kind: FileKind, path: &Path) -> anyhow::Result<String> {
    kind.read(path).with_context(|| format!("cannot read {}", path.display()))
}

fn inventory(args: &AssessArgs) -> anyhow::Result<Inventory> {
    let mut inputs = Inputs {
        files: args.files.clone(),
        client: args.client,
        racks: args
            .racks
            .as_deref()
            .map(faultline_inventory::parse_racks)
            .transpose()?
            .unwrap_or_default(),
        kafka: args.kafka.clone(),
        ..Inputs::default()
    };

    for text in &args.producer {
        if let Some((pattern, file)) = text.split_once('=')
            && !Path::new(text).exists()
        {
            inputs.teams.push((pattern.to_owned(), file.into()));
        } else if let Some(first) = &inputs.producer {
            bail!(
                "--producer {} and {text} are both for all topics. Write one as PATTERN=FILE",
                first.display()
            );
        } else {
            inputs.producer = Some(text.into());
        }
    }

    if let Some(server) = &args.bootstrap_server {
        let config = args
            .command_config
            .as_deref()
            .map(faultline_inventory::command_config)
            .transpose()?
            .unwrap_or_default();
        let live = faultline_inventory::live::read(server, &config)?;
        if args.restart.is_none() {
            OutputFolder::new(&args.out).write("snapshot.json", to_json(&live)?)?;
        }
        inputs.live = Some(live);
    }
    Ok(faultline_inventory::read(&inputs)?)
}

fn rules(args: &AssessArgs) -> anyhow::Result<Vec<Rule>> {
    let mut rules = args
        .require
        .iter()
        .map(|rule| Rule::parse(rule).map_err(|error| anyhow!(error)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    if let Some(file) = &args.policy {
        for (number, line) in (1..).zip(read(FileKind::Scenario, file)?.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                rules.push(
                    Rule::parse(line)
                        .map_err(|error| anyhow!("{}, line {number}: {error}", file.display()))?,
                );
            }
        }
        if rules.is_empty() {
            bail!("{} has no rule", file.display());
        }
    }
    Ok(rules)
}

/// Names the inputs, and the options that change the page.
fn origin(args: &AssessArgs) -> Origin {
    let name = |path: &PathBuf| path.display().to_string();
    let files = Vec::from_iter(args.files.iter().map(name));

    let options = [
        ("bootstrap-server", args.bootstrap_server.clone()),
        ("command-config", args.command_config.as_ref().map(name)),
        ("client", args.client.map(|client| client.name.to_owned())),
        ("racks", args.racks.clone()),
        ("kafka", args.kafka.clone()),
        ("policy", args.policy.as_ref().map(name)),
        ("seeds", Some(args.seeds.to_string())),
    ];
    let options = args.producer.iter().map(|text| ("producer", Some(text.clone()))).chain(options);
    let options = options.chain(args.require.iter().map(|rule| ("require", Some(rule.clone()))));
    let options =
        options.filter_map(|(option, value)| Some(format!(" --{option} {}", shell_word(&value?))));
    let words: String =
        files.iter().map(|file| format!(" {}", shell_word(file))).chain(options).collect();

    let others = args.producer.iter().cloned().chain(args.policy.iter().map(name));
    let live = args.bootstrap_server.iter().map(|server| format!("the cluster at {server}"));
    let inputs = Vec::from_iter(live.chain(files).chain(others));
    Origin {
        input: if inputs.is_empty() {
            Text::plain("origin-no-file")
        } else {
            Text::verbatim(inputs.join(", "))
        },
        seeds: Some(page::seeds(1, args.seeds)),
        command: Some(format!("faultline assess{words}")),
        neighbours: None,
    }
}

/// The files of [`FIXES`], except one that is an input of this assessment.
fn fixes_to_replace(args: &AssessArgs, out: &OutputFolder) -> Vec<&'static str> {
    let inputs = Vec::from_iter(args.files.iter().filter_map(|input| input.canonicalize().ok()));
    let is_input =
        |name: &str| out.path_of(name).canonicalize().is_ok_and(|path| inputs.contains(&path));
    FIXES.into_iter().filter(|name| !is_input(name)).collect()
}

fn write(
    args: &AssessArgs,
    out: &OutputFolder,
    assessment: &Assessment,
    view: &View,
) -> anyhow::Result<()> {
    out.check(assessment.files.iter().map(|(name, _)| name))?;

    // The fixes of an earlier assessment must not be mistaken for those of this one.
    for name in fixes_to_replace(args, out) {
        out.remove(name)?;
    }

    for (name, text) in &assessment.files {
        if name == SCRIPT {
            out.write_script(name, text)?;
        } else {
            out.write(name, text)?;
        }
    }
    out.write("report.json", to_json(assessment)?)?;
    out.write("report.md", assessment.markdown(view))?;
    out.write("report.html", assessment.page(view, &origin(args))?)?;
    Ok(assessment.picture().save(out, "topics")?)
}
