//! `cargo xtask test`: the tests that need other programs or the release build. `.ci/run` and `.ci/long` call it.

use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::Args;

use crate::site::{BUILD_MODULE, MODULE};
use crate::{root, stopwatch};

/// Run tests that need other programs or the release build. Without SUITE, list them.
///
/// Missing programs are installed with apt-get, which needs Debian and root. On other systems, install them first.
/// A suite that fails does not stop the others.
#[derive(Args, Debug)]
pub struct TestArgs {
    /// The suites to run, in this order.
    #[arg(value_name = "SUITE")]
    suites: Vec<String>,
}

/// A test that can run alone.
pub struct Suite {
    name: &'static str,
    about: &'static str,
    /// The programs that it needs. Scripts install what Debian does not have.
    needs: &'static [&'static str],
    /// Commands for bash, at the top of the repository. [`shell`] sets their variables.
    steps: &'static [&'static str],
}

const CLIENTS: &str = "tests/clients/install";
const KAFKA: &str = "tests/kafka/kafka install";
const BUILD_PACKAGES: &str = "src/packages/build";

/// The programs whose Debian package has another name.
const PACKAGES: [(&str, &str); 3] = [("go", "golang-go"), ("mvn", "maven"), ("node", "nodejs")];

const SUITES: &[Suite] = &[
    Suite {
        name: "lint",
        about: "JavaScript, Python and shell scripts",
        needs: &["node", "npm"],
        steps: &["tests/lint/run"],
    },
    Suite {
        name: "wasm-check",
        about: "the simulator compiles for a browser",
        // The compression libraries are written in C.
        needs: &["clang"],
        steps: &[
            "rustup target add wasm32-unknown-unknown",
            "cargo check --quiet -p faultline-apps --lib --target wasm32-unknown-unknown",
        ],
    },
    Suite {
        name: "site",
        about: "every document has a page on the site, and no link is dead",
        needs: &[],
        steps: &["cargo test --release --quiet --test site"],
    },
    Suite {
        name: "pages",
        about: "pages in a real browser",
        needs: &["chromium"],
        steps: &["tests/pages/run $FAULTLINE"],
    },
    Suite {
        name: "clients",
        about: "real clients against faultline serve",
        needs: &[],
        steps: &[CLIENTS, "tests/clients/run"],
    },
    Suite {
        name: "client-profiles",
        about: "each client profile does the same damage as the real client",
        needs: &["go", "mvn", "node", "npm"],
        steps: &[KAFKA, "tests/clients/profiles/confirm"],
    },
    Suite {
        name: "examples",
        about: "the examples for tests in Python, JavaScript and Java",
        needs: &["node", "npm", "mvn"],
        steps: &[
            CLIENTS,
            // The sources of the packages have no program, so they run $FAULTLINE. The suite `packages` installs them.
            "PYTHONPATH=$PWD/src/packages/python \
             $PYTHON -m pytest -q -p no:cacheprovider -p faultline_sim.pytest_plugin examples/python",
            "npm install --prefix examples/node --silent --no-fund --no-audit --no-package-lock",
            "cd examples/node && node --test",
            "mvn -q install --file src/packages/java",
            "cd examples/java && mvn -q test",
        ],
    },
    Suite {
        name: "packages",
        about: "each package works in an empty project without Rust",
        needs: DIST.needs,
        steps: &["rm -rf target/dist", BUILD_PACKAGES, "tests/packages/run target/dist"],
    },
    Suite {
        name: "workflow",
        about: "the release workflow is valid",
        needs: &["go"],
        steps: &["go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12 .github/workflows/release.yml"],
    },
    Suite {
        name: "programs",
        about: "unmodified Python programs inside the simulation",
        needs: &[],
        steps: &[
            CLIENTS,
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/programs/run $FAULTLINE 1 \
             unchanged equal billing shipping transactions old forbidden session hasty",
        ],
    },
    Suite {
        name: "all-programs",
        about: "services in four languages and published programs inside the simulation, with 50 seeds",
        needs: &["go", "node", "npm", "mvn"],
        steps: &[
            CLIENTS,
            KAFKA,
            "examples/services/build",
            "GOBIN=$PWD/target/published go install github.com/IBM/sarama/tools/kafka-producer-performance@v1.62.0",
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/programs/run $FAULTLINE 50 \
             billing shipping mail receipts payments unchanged equal impatient fuzz published \
             transactions old forbidden session hasty careless",
        ],
    },
    Suite {
        name: "slurm",
        about: "a small campaign through Slurm",
        needs: &[],
        steps: &["tests/campaigns/run $FAULTLINE"],
    },
    Suite {
        name: "attacks",
        about: "attacks on faultline serve",
        needs: &[],
        steps: &["tests/attacks/run $FAULTLINE"],
    },
    Suite {
        name: "frames",
        about: "broken frames against faultline serve",
        needs: &["mvn"],
        steps: &[KAFKA, "tests/attacks/frames $FAULTLINE 200000"],
    },
    Suite {
        name: "kills",
        about: "faultline serve survives kill -9",
        needs: &[],
        steps: &[
            CLIENTS,
            "$PYTHON tests/attacks/kills $FAULTLINE 100 --brokers 3",
            "$PYTHON tests/attacks/kills $FAULTLINE 100 --brokers 1",
        ],
    },
    Suite {
        name: "kafka-responses",
        about: "the same responses as Apache Kafka",
        needs: &["mvn"],
        steps: &[KAFKA, "tests/kafka/compare/run $FAULTLINE 1650"],
    },
    Suite {
        name: "kafka-tools",
        about: "the same output from Kafka's tools and Java clients",
        needs: &["mvn"],
        steps: &[KAFKA, "tests/kafka/compare/run tools $FAULTLINE 81", "tests/kafka/compare/run clients $FAULTLINE 69"],
    },
    Suite {
        name: "kafka-controllers",
        about: "Kafka's tools on three brokers and three controllers",
        needs: &["mvn"],
        steps: &[KAFKA, "tests/kafka/controllers/run $FAULTLINE"],
    },
    Suite {
        name: "kafka-directories",
        about: "the same data directories as Apache Kafka",
        needs: &["mvn"],
        steps: &[KAFKA, "tests/kafka/directories/run $FAULTLINE"],
    },
    Suite {
        name: "kafka-assess",
        about: "faultline assess predicts which topics of Apache Kafka stop with a rack, and its fixes work",
        needs: &["mvn", "openssl", "python3"],
        steps: &[KAFKA, "tests/kafka/assess $FAULTLINE"],
    },
    Suite {
        name: "kafka-scenario",
        about: "scenarios on Apache Kafka, with our client and with Kafka's",
        needs: &["mvn"],
        steps: &[
            "$FAULTLINE run leader-power-loss --on kafka --out target/on-kafka",
            "$FAULTLINE run tests/kafka/java-client.toml --on kafka --java-client --out target/on-kafka",
        ],
    },
    Suite {
        name: "kafka-repeats",
        about: "a finding replays on Apache Kafka with the same bytes",
        needs: &["mvn"],
        steps: &["tests/kafka/repeats $FAULTLINE 10 missed-replacement"],
    },
    Suite {
        name: "kafka-fuzz",
        about: "a generated scenario of each profile agrees with Apache Kafka",
        needs: &["mvn"],
        steps: &["$FAULTLINE fuzz --on kafka --seeds 5 --no-shrink --out target/kafka-fuzz"],
    },
    Suite {
        name: "transactions",
        about: "transactions of real clients",
        needs: &["mvn"],
        steps: &[
            CLIENTS,
            "tests/clients/spring/run $FAULTLINE",
            "$PYTHON tests/clients/exactly_once.py $FAULTLINE 600",
        ],
    },
    Suite {
        name: "old-transactions",
        about: "the fuzzer finds what old transaction settings allow",
        needs: &[],
        steps: &[
            // The late batch takes about 250 seeds on average, so 600 missed it when the runs changed.
            "$FAULTLINE fuzz --scenario tests/fixtures/old-transactions.toml --profile replication --seeds 2000 \
             --no-shrink >target/old-transactions || [ $? = 1 ]",
            "grep -q '^aborted-read' target/old-transactions",
            "grep -q '^unreadable' target/old-transactions",
        ],
    },
    Suite {
        name: "web",
        about: "the same digests in a WebAssembly module",
        needs: &["clang", "node"],
        steps: &["tests/web/run $FAULTLINE"],
    },
    Suite {
        name: "web-pages",
        about: "the playground with that module, in a real browser",
        needs: &["clang", "chromium"],
        steps: &[BUILD_MODULE, "tests/pages/run $FAULTLINE $MODULE"],
    },
    Suite {
        name: "sweeps",
        about: "the sweeps over seeds and scenarios, of which `cargo test` takes a sample",
        needs: &[],
        steps: &[
            "cargo test --release --quiet --test determinism --test documents --test explanations --test fuzz \
             --test clients --test durability --test experiments --test harmless_faults --test scenarios",
            // With the programs among the packages, cargo chooses the features of the release build and reuses it.
            "cargo test --release --quiet --lib -p faultline-apps -p faultline-controller -p faultline-judge -p \
             faultline-log -p faultline-cli -p xtask",
            "cargo test --release --quiet --bin xtask",
        ],
    },
    Suite {
        name: "explanations",
        about: "the sweeps over explanations, with all scenarios and more seeds",
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test explanations"],
    },
    Suite {
        name: "experiments",
        about: "the remedies and causes of all scenarios, checked on other seeds and with irrelevant faults",
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test experiments"],
    },
    Suite {
        name: "harmless-faults",
        about: "thousands of runs in which added faults must not excuse a planted defect",
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test harmless_faults"],
    },
    Suite {
        name: "schedules",
        about: "the example of a property test",
        needs: &[],
        steps: &["cargo test --release --quiet --example schedules"],
    },
    Suite {
        name: "madsim",
        about: "Rust programs inside the simulation, and the same digests of all scenarios on madsim's runtime",
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo madsim --release --quiet"],
    },
    Suite {
        name: "rdkafka",
        about: "the example of such a program on the real rdkafka crate",
        // It brings Debian's librdkafka. Linking that saves the minutes that the crate's own copy takes to build.
        needs: &["kcat"],
        steps: &["host=$(rustc --print host-tuple); cargo test --quiet -p invoices --test real \
                  --config \"target.$host.rdkafka.rustc-link-lib=['dylib:+verbatim=librdkafka.so.1']\""],
    },
];

/// `cargo xtask dist` is a script, so that the release workflow can call it without building this program first.
pub const DIST: Suite = Suite {
    name: "dist",
    about: "the archive, the wheel, the jar and the npm package",
    needs: &["mvn", "node", "npm"],
    steps: &[BUILD_PACKAGES],
};

/// `cargo xtask cost` is a measurement, so it is not among the suites.
pub const COST: Suite = Suite {
    name: "cost",
    about: "the cost of one record",
    needs: &["valgrind"],
    steps: &[
        "CARGO_PROFILE_RELEASE_DEBUG=line-tables-only cargo build --release --quiet --bin faultline",
        "benches/cost $FAULTLINE",
    ],
};

/// `cargo xtask coverage` is a measurement too. Its script says which version of LLVM's tools it needs.
pub const COVERAGE: Suite = Suite {
    name: "coverage",
    about: "the lines that a campaign reaches",
    needs: &[],
    steps: &["tests/campaigns/coverage"],
};

/// Returns whether all suites have passed.
pub fn test(args: &TestArgs) -> anyhow::Result<bool> {
    if args.suites.is_empty() {
        for suite in SUITES.iter() {
            println!("{:<19}{}", suite.name, suite.about);
        }
        return Ok(true);
    }
    let find = |name: &String| {
        let suite = SUITES.iter().find(|suite| suite.name == name);
        suite.with_context(|| format!("there is no suite `{name}`; `cargo xtask test` lists them"))
    };
    let suites = args.suites.iter().map(find).collect::<anyhow::Result<Vec<_>>>()?;
    ensure!(shell("cargo build --release --quiet")?, "the release build failed");
    let mut results = Vec::new();
    for suite in suites {
        let clock = stopwatch();
        results.push((suite.name, suite.run()?, clock.elapsed().as_secs()));
    }
    println!();
    for (name, has_passed, seconds) in &results {
        println!("{name:<19}{:<7}{seconds:>5} s", if *has_passed { "ok" } else { "FAILED" });
    }
    Ok(results.iter().all(|(_, has_passed, _)| *has_passed))
}

impl Suite {
    /// Installs missing programs, and runs the steps until one fails. Returns whether all of them have passed.
    pub fn run(&self) -> anyhow::Result<bool> {
        println!("\n== {}: {}", self.name, self.about);
        let installations = self.needs.iter().map(|program| {
            let package = PACKAGES.iter().find(|(name, _)| name == program).map_or(program, |(_, package)| package);
            format!(
                "command -v {program} >/dev/null || \
                 {{ apt-get update -qq; apt-get install -y -qq --no-install-recommends {package} >/dev/null; }}"
            )
        });
        for step in installations.chain(self.steps.iter().map(|step| (*step).to_owned())) {
            if !shell(&step)? {
                eprintln!("failed: {step}");
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Runs a command with bash, and returns whether it succeeded.
fn shell(script: &str) -> anyhow::Result<bool> {
    let mut bash = Command::new("bash");
    // The empty IFS keeps a path with spaces in one word.
    bash.args(["-euo", "pipefail", "-c", &format!("IFS=; {script}")]).current_dir(root());
    bash.env("FAULTLINE", root().join("target/release/faultline"));
    bash.env("PYTHON", "target/clients-venv/bin/python").env("MODULE", MODULE);
    // `cargo run` describes this crate in variables. A build script that watches them would run again in a nested
    // build.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            bash.env_remove(name);
        }
    }
    Ok(bash.status().context("cannot start bash")?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuous_integration_runs_every_suite_once() {
        let scripts = [".ci/run", ".ci/long"].map(|name| std::fs::read_to_string(root().join(name)).unwrap());
        let scripts = scripts.concat().replace("\\\n", "");
        let calls = scripts.lines().filter_map(|line| line.strip_prefix("cargo xtask test "));
        let mut called: Vec<&str> = calls.flat_map(str::split_whitespace).collect();
        let mut names: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
        called.sort_unstable();
        names.sort_unstable();
        assert_eq!(called, names);
    }

    #[test]
    fn a_suite_stops_at_its_first_failing_step() {
        let run = |steps| Suite { name: "test", about: "", needs: &["bash"], steps }.run().unwrap();
        assert!(run(&["test -f Cargo.lock", "[[ $FAULTLINE = /* ]]"]));
        assert!(!run(&["false | true", "true"]));
    }
}
