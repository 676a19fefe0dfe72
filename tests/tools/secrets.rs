//! What Faultline saves or prints has the name of a secret, and never its value. These tests put a
//! marker into every place that can hold a secret, and search all output for it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::FAULTLINE;
use crate::commands::place;

const MARKER: &str = "s3same";

/// A program that lacks a secret exits with another code, and so its run has another digest.
const SAME_RUN: &str = "gave the saved digest";

/// The producer loses records, so that each search has something to save.
const LOSS: &str = r#"# Nothing is lost.
duration = "4s"
topic = [{ name = "orders", replication-factor = 3 }]
fault = [
  { at = "1s", do = "delay", from = "follower(orders-0)", to = "leader(orders-0)", by = "1s", for = "2s" },
  { at = "2s", do = "power-loss", target = "leader(orders-0)", for = "1s" },
]
expect."*" = { lost = 0 }
cluster.config = { "ssl.key.password" = "s3same-broker" }
[[workload]]
kind = "produce"
topic = "orders"
acks = 1
records = 30
rate = 10
properties = "client.properties"
config."sasl.jaas.config" = "Plain required password='s3same-config';"
config."basic.auth.user.info" = "shop:s3same-registry"
"#;

const SERVICE: &str = r#"[[workload]]
kind = "application"
topic = "orders"
command = ["sh", "job.sh", "--password=s3same-option", "--token", "s3same-next", "s3same-login"]
environment = { DB_PASSWORD = "s3same-variable", DSN = "db://shop:s3same-url@db", MODE = 2, OWN = { env = "INHERITED" } }
logins = { shop = "s3same-login" }
check = "API_KEY=s3same-check sh check.sh"
"#;

/// It prints its secrets, and says whether all have arrived.
const JOB: &str = r#"got="$* $DB_PASSWORD $DSN $MODE ${OWN:-$INHERITED}"
echo "$got"
[ "$got" = "--password=s3same-option --token s3same-next s3same-login s3same-variable db://shop:s3same-url@db 2 s3same-inherited" ] || exit 7
echo all arrived | tee result
"#;

/// The variables that a saved copy of [`SERVICE`] needs.
const VARIABLES: [(&str, &str); 7] = [
    ("DB_PASSWORD", "s3same-variable"),
    ("DSN", "db://shop:s3same-url@db"),
    ("FAULTLINE_ARG_API_KEY", "s3same-check"),
    ("FAULTLINE_ARG_PASSWORD", "s3same-option"),
    ("FAULTLINE_ARG_TOKEN", "s3same-next"),
    ("FAULTLINE_LOGIN_SHOP", "s3same-login"),
    ("INHERITED", "s3same-inherited"),
];

/// A user's directory. Everything that Faultline writes is below `reports`.
struct Project {
    directory: tempfile::TempDir,
    /// The environment of its commands.
    variables: Vec<(&'static str, &'static str)>,
}

impl Project {
    fn new(directory: tempfile::TempDir, scenario: &str) -> Project {
        let project = Project { directory, variables: vec![("INHERITED", "s3same-inherited")] };
        project.write("shop.toml", scenario);
        project.write("client.properties", "ssl.truststore.password=s3same-file\n");
        project.write("job.sh", JOB);
        project.write("check.sh", "[ $API_KEY = s3same-check ] && echo $API_KEY result*");
        project
    }

    fn with_service() -> Option<Project> {
        Some(Project::new(place()?, &format!("{LOSS}{SERVICE}")))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// Runs a line for a shell, and checks its exit code and that no output has a secret. Returns
    /// stdout followed by stderr.
    fn run(&self, line: &str, code: i32) -> String {
        let programs = Path::new(FAULTLINE).parent().unwrap().display();
        let output = Command::new("sh")
            .args(["-c", line])
            .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()))
            .env("LC_ALL", "C")
            .envs(self.variables.iter().copied())
            .current_dir(&self.directory)
            .output()
            .unwrap();

        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        assert!(!text.contains(MARKER), "{line}: {text}");
        for file in files_below(&self.path("reports")) {
            let content = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
            assert!(!content.contains(MARKER), "{line}: {}", file.display());
        }
        text
    }
}

pub fn files_below(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_below(&entry.unwrap().path())).collect(),
        Err(_) if path.exists() => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// The first printed command that runs a saved scenario.
fn printed_command(output: &str) -> &str {
    let line = output.lines().find(|line| line.contains("\" faultline run ")).expect(output);
    &line[line.find("DB_PASSWORD=").expect(line)..]
}

#[test]
fn a_report_has_no_secret_and_replay_tries_the_environment_and_then_the_file() {
    let Some(mut project) = Project::with_service() else { return };
    let run = "faultline run shop.toml --allow-commands --keep trace,history --log client=info";
    assert!(project.run(run, 1).contains("all arrived"));
    for format in ["json", "junit"] {
        project.run(&format!("faultline run shop.toml --allow-commands --format {format}"), 1);
    }
    let report = fs::read_to_string(project.path("reports/shop/report.json")).unwrap();
    assert!(report.contains(r#"\"MODE\" = \"2\""#) && report.contains("FAULTLINE_LOGIN_SHOP"));

    let replay = "faultline replay reports/shop/report.html --allow-commands";
    let output = project.run(replay, 0);
    assert!(output.contains(SAME_RUN) && output.contains("shop.toml has now"), "{output}");
    for format in ["json", "markdown", "csv", "diagram", "animation"] {
        project.run(&format!("{replay} --format {format}"), 0);
    }

    project.write("shop.toml", &format!("{LOSS}{}", SERVICE.replace(MARKER, "changed")));
    assert!(project.run(replay, 3).contains("exited with code 7"));
    project.variables = VARIABLES.into();
    assert!(project.run(replay, 0).contains(SAME_RUN));

    fs::remove_file(project.path("shop.toml")).unwrap();
    project.variables.retain(|(name, _)| *name != "DSN");
    assert!(project.run(replay, 2).contains("no value for DSN\n"));
}

#[test]
fn two_scenarios_keep_their_own_values_of_one_variable() {
    let Some(project) = Project::with_service() else { return };
    let other = SERVICE.replace("s3same-variable", "s3same-other");
    project.write("other.toml", &format!("{LOSS}{}", other.replace("job.sh", "other.sh")));
    project.write("other.sh", &JOB.replace("s3same-variable", "s3same-other"));

    let run = "faultline run shop.toml other.toml --out reports --allow-commands --log client=info";
    let output = project.run(run, 1);
    assert!(output.contains("all arrived") && !output.contains("code 7"), "{output}");
    assert!(project.run("faultline replay reports --allow-commands", 0).contains(SAME_RUN));
}

#[test]
fn no_search_saves_a_secret_and_its_printed_command_names_them() {
    let Some(mut project) = Project::with_service() else { return };
    // A value of the file comes before one of the environment.
    project.variables.push(("DB_PASSWORD", "s3same-wrong"));
    let options = "shop.toml --allow-commands";
    project.run(&format!("faultline shrink {options} --time 2s"), 1);

    project.variables.pop();
    project.run(&format!("faultline fuzz {options} --seeds 1 --shard 1/1 --out reports/shard"), 0);
    project.run(&format!("faultline fuzz {options} --seeds 1 --shard 1/1 --out reports/shard"), 0);

    let topic = "# A claim.\nduration = '4s'\n\
        topic = [{ name = 'orders', replication-factor = 3 }]\n";
    project.write("service.toml", &format!("{topic}{SERVICE}"));
    let copied = project.run("faultline new reports/copy --from service.toml", 0);
    assert!(printed_command(&copied).ends_with("run reports/copy.toml --allow-commands"));

    // The copy runs its program in its own folder.
    fs::rename(project.path("reports/copy.toml"), project.path("copy.toml")).unwrap();
    let command = printed_command(&copied).replace("reports/", "") + " --log client=info";
    assert!(project.run(&command, 2).contains("no value for DB_PASSWORD, DSN, FAULTLINE_ARG_"));
    project.variables = VARIABLES.into();
    assert!(project.run(&command, 0).contains("all arrived"));
}

#[test]
#[ignore = "plays every incident with a program"]
fn a_campaign_saves_no_secret() {
    let Some(mut project) = Project::with_service() else { return };
    let options = "shop.toml --allow-commands";
    let fuzzed = project.run(&format!("faultline fuzz {options} --seeds 1"), 1);
    project.run(&format!("faultline fuzz {options} --seeds 1 --shard 1/1 --out reports/shard"), 0);
    project.run("faultline merge reports/shard --allow-commands", 1);

    project.variables = VARIABLES.into();
    let command = format!("{} --log client=info", printed_command(&fuzzed));
    assert!(project.run(&command, 1).contains("all arrived"));
}

#[test]
fn no_command_saves_a_secret_of_a_simulated_client() {
    let project = Project::new(tempfile::tempdir().unwrap(), LOSS);
    for (line, code) in [
        ("run shop.toml --no-experiments", 1),
        ("run shop.toml --set ssl.key.password=s3same-set", 2),
        ("new reports/copy --from shop.toml", 0),
        ("shrink shop.toml --time 1s", 1),
        ("fuzz shop.toml --seeds 1 --shard 1/1 --out reports/fuzzed", 0),
        ("explore shop.toml --max-faults 0 --shard 1/1 --out reports/explored", 0),
    ] {
        project.run(&format!("faultline {line}"), code);
    }
}

#[test]
fn a_password_for_the_target_of_a_mirror_is_refused_unquoted() {
    let mirror = include_str!("../../scenarios/lessons/14-mirror.toml");
    let project = Project::new(tempfile::tempdir().unwrap(), mirror);
    project.run("faultline run shop.toml --set 'ssl.key.password=s3same-set on the target'", 2);
}

#[test]
#[ignore = "plays many schedules"]
fn no_whole_search_saves_a_secret_of_a_simulated_client() {
    let project = Project::new(tempfile::tempdir().unwrap(), LOSS);
    project.run("faultline explore shop.toml --max-faults 0", 1);
    project.run("faultline durability shop.toml", 0);
}

#[test]
fn test_saves_the_names_of_secrets_and_the_values_of_other_variables() {
    let Some(mut project) = Project::with_service() else { return };
    project.write("in.jsonl", "1\n2\n3\n");
    project.write("job.sh", &format!("{JOB}exec faultline-tools feed in.jsonl orders 3"));
    project.variables.push(("DB_PASSWORD", "s3same-variable"));

    let test = "faultline test --env DB_PASSWORD --env INHERITED --env MODE=2 \
        --env DSN=db://shop:s3same-url@db --login shop:s3same-login \
        --check 'API_KEY=s3same-check sh check.sh' --incident leader-crashes --seeds 1";
    let program = "sh job.sh --password=s3same-option --token s3same-next s3same-login";
    let output = project.run(&format!("{test} -- {program}"), 0);
    for (name, _) in VARIABLES {
        assert!(output.contains(name), "{output}");
    }
    for format in ["json", "junit"] {
        project.run(&format!("{test} --format {format} -- {program}"), 0);
    }

    let file = "reports/test/leader-crashes.toml";
    assert!(fs::read_to_string(project.path(file)).unwrap().contains(r#""MODE" = "2""#));
    let run = format!("faultline run {file} --allow-commands --log client=info");
    project.run(&run, 2);
    project.variables = VARIABLES.into();
    assert!(project.run(&run, 0).contains("all arrived"));
}

#[test]
fn no_error_quotes_a_secret() {
    let project = Project::new(tempfile::tempdir().unwrap(), "");
    let whole = format!("{LOSS}{SERVICE}");
    let mut broken = vec![whole.replace("duration = \"4s\"\n", "")];
    for line in whole.lines().filter(|line| line.contains(MARKER)) {
        let last = line.rfind(MARKER).unwrap();
        let cut = &line[..last + line[last..].find('"').unwrap()];
        for wrong in [format!("x{line}"), format!("{line} x"), cut.to_owned()] {
            broken.push(whole.replace(line, &wrong));
        }
    }

    for text in broken {
        project.write("shop.toml", &text);
        assert!(project.run("faultline run shop.toml", 2).contains("[shop.toml:"), "{text}");
    }
    project.run("faultline run client.properties", 2);
}

#[test]
fn without_consent_no_variable_is_read_and_the_refusal_names_them() {
    let mut project = Project::new(tempfile::tempdir().unwrap(), &format!("{LOSS}{SERVICE}"));
    project.variables.clear();
    let output = project.run("faultline run shop.toml", 2);
    for part in ["--password=\"$FAULTLINE_ARG_PASSWORD\"", "from your environment: INHERITED\n"] {
        assert!(output.contains(part), "{output}");
    }
    assert!(!output.contains("no value"), "{output}");
}

/// Earlier releases have left all variables and logins out of a report, and listed their names.
#[test]
fn a_report_with_withheld_values_takes_them_from_the_file() {
    let Some(project) = Project::with_service() else { return };
    project.run("faultline run shop.toml --allow-commands", 1);

    let file = project.path("reports/shop/report.json");
    let mut report: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let saved = &mut report["scenarios"][0];
    let mut lines = Vec::from_iter(saved["text"].as_str().unwrap().lines());
    lines.retain(|line| !line.starts_with("environment") && !line.starts_with("logins"));
    saved["text"] = json!(lines.join("\n").replace("FAULTLINE_LOGIN_SHOP", "LOGIN"));
    saved["withheld"] = json!(["DB_PASSWORD", "DSN", "MODE", "OWN", "shop"]);
    fs::write(&file, report.to_string()).unwrap();

    let replay = "LOGIN=s3same-login faultline replay reports/shop/report.json --allow-commands";
    assert!(project.run(replay, 0).contains(SAME_RUN));
}
