//! The suites, and the files that each of them tests.

use super::Schedule::{EveryChange, OnRequest, Rotation};
use super::Suite;
use crate::site::BUILD_MODULE;

/// The code of the two programs, as pathspecs of git.
const PROGRAM: &str =
    "Cargo.toml Cargo.lock .cargo src/kafka src/lab src/tools src/cli src/support/allocator";
/// The part of that code which decides how `faultline serve` treats a client.
const SERVER: &str = "Cargo.lock src/kafka src/lab/scenario/faults src/lab/runner/nemesis \
    src/tools/serve src/tools/cli/serve src/cli/tools src/support/allocator";

const CLIENTS: &str = "tests/suites/clients/install";
const KAFKA: &str = "tests/suites/kafka/kafka install";
const BUILD_PACKAGES: &str = "packages/build";

pub const SUITES: &[Suite] = &[
    Suite {
        name: "lint",
        about: "JavaScript, Python and shell scripts",
        schedule: EveryChange,
        needs: &["node", "npm"],
        steps: &["tests/suites/lint/run"],
    },
    Suite {
        name: "wasm-check",
        about: "the simulator compiles for a browser",
        schedule: EveryChange,
        // The compression libraries are written in C.
        needs: &["clang"],
        steps: &[
            "rustup target add wasm32-unknown-unknown",
            "CARGO_INCREMENTAL=0 cargo check --quiet -p faultline-teach --lib --target \
             wasm32-unknown-unknown",
        ],
    },
    Suite {
        name: "site",
        about: "every document has a page on the site, and no link is dead",
        schedule: EveryChange,
        needs: &[],
        steps: &["cargo test --release --quiet --test site"],
    },
    Suite {
        name: "pages",
        about: "pages in a real browser",
        schedule: Rotation(&[
            PROGRAM,
            "scenarios reports/durability src/xtask/site tests/suites/pages",
        ]),
        needs: &["chromium"],
        steps: &["tests/suites/pages/run $FAULTLINE"],
    },
    Suite {
        name: "clients",
        about: "real clients against faultline serve",
        schedule: Rotation(&[SERVER, "tests/suites/clients scenarios/lessons/18-python.toml"]),
        needs: &[],
        steps: &[CLIENTS, "tests/suites/clients/run"],
    },
    Suite {
        name: "client-profiles",
        about: "each client profile does the same damage as the real client",
        schedule: Rotation(&[PROGRAM, "tests/suites/clients"]),
        needs: &["go", "mvn", "node", "npm"],
        steps: &[
            KAFKA,
            "tests/suites/clients/profiles/inside",
            "tests/suites/clients/profiles/confirm",
        ],
    },
    Suite {
        name: "librdkafka",
        about: "librdkafka's own tests pass on faultline serve if they pass on Apache Kafka",
        schedule: Rotation(&[SERVER, "tests/suites/clients/suites tests/suites/kafka/kafka"]),
        needs: &["mvn", "npm", "g++", "make"],
        steps: &[
            KAFKA,
            "dpkg -s rapidjson-dev libzstd-dev >/dev/null 2>&1 || \
             { apt-get update -qq; apt-get install -y -qq rapidjson-dev libzstd-dev; }",
            "tests/suites/clients/suites $FAULTLINE librdkafka",
        ],
    },
    Suite {
        name: "examples",
        about: "the examples for tests in Python, JavaScript and Java",
        schedule: Rotation(&[PROGRAM, "packages examples/python examples/node examples/java"]),
        needs: &["node", "npm", "mvn"],
        steps: &[
            CLIENTS,
            // The sources of the packages have no program, so they run $FAULTLINE. The suite
            // `packages` installs them.
            "PYTHONPATH=$PWD/packages/python \
             $PYTHON -m pytest -q -p no:cacheprovider -p faultline_sim.pytest_plugin \
             examples/python",
            "npm install --prefix examples/node --silent --no-fund --no-audit --no-package-lock",
            "cd examples/node && node --test",
            "mvn -q install --file packages/java",
            "cd examples/java && mvn -q test",
        ],
    },
    Suite {
        name: "packages",
        about: "each package works in an empty project without Rust",
        schedule: Rotation(&[PROGRAM, "packages tests/suites/packages"]),
        needs: DIST.needs,
        steps: &["rm -rf target/dist", BUILD_PACKAGES, "tests/suites/packages/run target/dist"],
    },
    Suite {
        name: "workflow",
        about: "the workflows are valid",
        schedule: Rotation(&[".github"]),
        needs: &["go"],
        steps: &["go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12"],
    },
    Suite {
        name: "programs",
        about: "unmodified Python programs inside the simulation",
        schedule: Rotation(&[PROGRAM, "tests/suites/programs examples/services"]),
        needs: &[],
        steps: &[
            CLIENTS,
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/suites/programs/run $FAULTLINE 1 \
             unchanged equal billing shipping transactions old forbidden session hasty timers \
             secure purge avro",
        ],
    },
    Suite {
        name: "services",
        about: "the results of services with PostgreSQL, SQLite and Kafka Streams",
        schedule: Rotation(&[PROGRAM, "tests/suites/programs examples/postgres examples/streams"]),
        needs: &["psql", "sqlite3", "redis-server", "mvn"],
        steps: &[
            CLIENTS,
            "examples/streams/build",
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/suites/programs/run $FAULTLINE 1 steps \
             postgres streams ledgers shares",
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/suites/programs/run $FAULTLINE 1 calls \
             parsed unstarted blame slow",
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/suites/programs/run $FAULTLINE 1 \
             composed handlers",
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/suites/programs/run $FAULTLINE 1 gates \
             searched late impatient_flushes halfway evidence rare_calls counted stuck \
             dropped innocent paced own_aborts unfinished_search idle_search refusals",
        ],
    },
    Suite {
        name: "all-programs",
        about: "services in four languages and published programs inside the simulation, with 50 \
             seeds",
        schedule: Rotation(&[PROGRAM, "tests/suites/programs examples/services"]),
        needs: &["go", "node", "npm", "mvn"],
        steps: &[
            CLIENTS,
            KAFKA,
            "examples/services/build",
            "GOBIN=$PWD/target/published go install \
             github.com/IBM/sarama/tools/kafka-producer-performance@v1.62.0",
            "PATH=$PWD/target/clients-venv/bin:$PATH tests/suites/programs/run $FAULTLINE 50 \
             billing shipping mail receipts payments unchanged equal impatient fuzz published \
             transactions old forbidden session hasty careless",
        ],
    },
    Suite {
        name: "slurm",
        about: "a small campaign through Slurm",
        schedule: Rotation(&[PROGRAM, "tests/suites/campaigns"]),
        needs: &[],
        steps: &["tests/suites/campaigns/run $FAULTLINE"],
    },
    Suite {
        name: "attacks",
        about: "attacks on faultline serve",
        schedule: Rotation(&[SERVER, "tests/suites/attacks"]),
        needs: &[],
        steps: &["tests/suites/attacks/run $FAULTLINE"],
    },
    Suite {
        name: "frames",
        about: "broken frames against faultline serve",
        schedule: Rotation(&[SERVER, "tests/suites/attacks tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[KAFKA, "tests/suites/attacks/frames $FAULTLINE 200000"],
    },
    Suite {
        name: "kills",
        about: "faultline serve survives kill -9",
        schedule: Rotation(&[SERVER, "tests/suites/attacks"]),
        needs: &[],
        steps: &[
            CLIENTS,
            "$PYTHON tests/suites/attacks/kills $FAULTLINE 100 --brokers 3",
            "$PYTHON tests/suites/attacks/kills $FAULTLINE 100 --brokers 1",
        ],
    },
    Suite {
        name: "kafka-responses",
        about: "the same responses as Apache Kafka",
        schedule: Rotation(&[SERVER, "tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[KAFKA, "tests/suites/kafka/compare/run $FAULTLINE 1650"],
    },
    Suite {
        name: "kafka-tools",
        about: "the same output from Kafka's tools and Java clients",
        schedule: Rotation(&[SERVER, "tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[
            KAFKA,
            "tests/suites/kafka/compare/run tools $FAULTLINE 81",
            "tests/suites/kafka/compare/run clients $FAULTLINE 69",
            "tests/suites/kafka/compare/run shares $FAULTLINE 20",
        ],
    },
    Suite {
        name: "kafka-controllers",
        about: "Kafka's tools on three brokers and three controllers",
        schedule: Rotation(&[SERVER, "tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[KAFKA, "tests/suites/kafka/controllers/run $FAULTLINE"],
    },
    Suite {
        name: "kafka-directories",
        about: "the same data directories as Apache Kafka",
        schedule: Rotation(&[SERVER, "tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[KAFKA, "tests/suites/kafka/directories/run $FAULTLINE"],
    },
    Suite {
        name: "kafka-full-disk",
        about: "Apache Kafka fills its disk as the scenario retention-is-per-partition says",
        schedule: Rotation(&["tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[KAFKA, "tests/suites/kafka/full-disk"],
    },
    Suite {
        name: "kafka-assess",
        about: "faultline assess predicts which topics of Apache Kafka stop with a rack, and its \
             fixes work",
        schedule: Rotation(&[PROGRAM, "tests/suites/kafka"]),
        needs: &["mvn", "openssl", "python3"],
        steps: &[
            KAFKA,
            "tests/suites/kafka/restart $FAULTLINE",
            "tests/suites/kafka/assess $FAULTLINE",
        ],
    },
    Suite {
        name: "spring",
        about: "faultline assess passes no generated settings that Spring Boot makes unsafe",
        schedule: Rotation(&[
            "src/lab/scenario/settings src/tools/inventory src/tools/assess tests/suites/spring",
        ]),
        needs: &["mvn"],
        steps: &[
            "mvn -q -B -f tests/suites/spring dependency:copy-dependencies \
             -DoutputDirectory=$PWD/target/spring",
            "PROPTEST_CASES=500 cargo test --release --quiet --lib -p faultline-tools -p invoices \
             -p faultline-assess -- --ignored --nocapture on_spring::",
        ],
    },
    Suite {
        name: "kafka-scenario",
        about: "scenarios on Apache Kafka, with our client and with Kafka's",
        schedule: Rotation(&[PROGRAM, "scenarios tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &[
            "$FAULTLINE run leader-power-loss --on kafka --out target/on-kafka",
            "$FAULTLINE run tests/suites/kafka/java-client.toml --on kafka --java-client --out \
             target/on-kafka",
        ],
    },
    Suite {
        name: "kafka-findings",
        about: "our findings show on Kafka's own code, and a seed repeats there",
        schedule: Rotation(&[PROGRAM, "scenarios tests/tools/on_kafka.rs"]),
        needs: &["mvn"],
        steps: &["PATH=$(dirname $FAULTLINE):$PATH cargo test --release --quiet --test tools -- \
             --ignored on_kafka::"],
    },
    Suite {
        name: "kafka-durability",
        about: "Kafka loses records in the same cells; writes reports/durability/on-kafka.json",
        schedule: Rotation(&["reports/durability/cells"]),
        needs: &["mvn"],
        steps: &[
            "tests/suites/kafka/durability $FAULTLINE",
            "FAULTLINE_BLESS=1 cargo test --release --quiet --test cli durability::",
        ],
    },
    Suite {
        name: "kafka-mirror",
        about: "a failover costs the same with MirrorMaker 2 as with the simulated mirror",
        schedule: Rotation(&[PROGRAM, "src/xtask/mirror.rs tests/suites/kafka/mirror"]),
        needs: &["mvn"],
        steps: &[
            "tests/suites/kafka/mirror/mirror-maker install",
            "$FAULTLINE run tests/suites/kafka/mirror/crash.toml --out target/kafka-mirror/reports",
            "$FAULTLINE run tests/suites/kafka/mirror/large-records.toml --out \
             target/kafka-mirror/reports",
            "$XTASK mirror",
        ],
    },
    Suite {
        name: "kafka-fuzz",
        about: "a generated scenario of each profile agrees with Apache Kafka",
        schedule: Rotation(&[PROGRAM, "tests/suites/kafka"]),
        needs: &["mvn"],
        steps: &["$FAULTLINE fuzz --on kafka --seeds 5 --no-shrink --out target/kafka-fuzz"],
    },
    Suite {
        name: "transactions",
        about: "transactions of real clients",
        schedule: Rotation(&[SERVER, "tests/suites/clients scenarios/lessons/18-python.toml"]),
        needs: &["mvn"],
        steps: &[
            CLIENTS,
            "tests/suites/clients/spring/run $FAULTLINE",
            "$PYTHON tests/suites/clients/exactly_once.py $FAULTLINE 600",
        ],
    },
    Suite {
        name: "old-transactions",
        about: "the fuzzer finds what old transaction settings allow",
        schedule: Rotation(&[PROGRAM, "tests/fixtures/old-transactions.toml"]),
        needs: &[],
        steps: &[
            // The late batch takes about 250 seeds on average, so 600 missed it when the runs
            // changed.
            "$FAULTLINE fuzz tests/fixtures/old-transactions.toml --profile replication \
             --seeds 2000 --no-shrink >target/old-transactions || [ $? = 1 ]",
            "grep -q '^aborted-read' target/old-transactions",
            "grep -q '^unreadable' target/old-transactions",
        ],
    },
    Suite {
        name: "assertions",
        about: "the system tests with checks for overflow and all assertions, and without madsim",
        schedule: EveryChange,
        needs: &[],
        // RUSTFLAGS replaces `--cfg madsim`, so this is also how users of the library build it.
        steps: &[
            "RUSTFLAGS='-C debug-assertions=on' cargo test --release --quiet --test lab --test cli \
             --target-dir target/assertions",
        ],
    },
    Suite {
        name: "asserted-runs",
        about: "all scenarios and 1,000 fuzzed seeds in the same build as `assertions`",
        schedule: Rotation(&[PROGRAM, "scenarios"]),
        needs: &[],
        steps: &[
            "RUSTFLAGS='-C debug-assertions=on' cargo build --release --quiet --bin faultline \
             --lib --target-dir target/assertions",
            "target/assertions/release/faultline run scenarios --out target/assertions/reports",
            "target/assertions/release/faultline fuzz --seeds 1000 --explain-all --no-shrink",
        ],
    },
    Suite {
        name: "web",
        about: "the same digests in a WebAssembly module",
        schedule: Rotation(&[PROGRAM, "scenarios tests/suites/web"]),
        needs: &["clang", "node"],
        steps: &["tests/suites/web/run $FAULTLINE"],
    },
    Suite {
        name: "web-pages",
        about: "the playground with that module, in a real browser",
        schedule: Rotation(&[PROGRAM, "scenarios src/xtask/site tests/suites/pages"]),
        needs: &["clang", "chromium"],
        steps: &[BUILD_MODULE, "tests/suites/pages/run $FAULTLINE $MODULE"],
    },
    Suite {
        name: "sweeps",
        about: "the sweeps over seeds and scenarios, of which `cargo test` takes a sample",
        schedule: EveryChange,
        needs: &[],
        steps: &[
            "FAULTLINE_SWEEP=1 cargo test --release --quiet --test lab --test cli -- \
             --include-ignored",
            "FAULTLINE_SWEEP=1 cargo test --release --quiet --lib -- every_letter_can_be_written",
        ],
    },
    Suite {
        name: "tools",
        about: "the unit tests and system tests of the second program, and of these chores",
        schedule: EveryChange,
        needs: &[],
        steps: &[
            // With these two among the packages, cargo chooses the features of the release build
            // and reuses it.
            "cargo test --release --quiet --lib -p faultline-tools -p invoices \
             -p faultline-assess -p faultline-inventory -p faultline-real -p faultline-serve -- \
             --include-ignored --skip on_spring::",
            "cargo test --release --quiet --bin faultline-tools --bin xtask",
            "FAULTLINE_SWEEP=1 cargo test --release --quiet --test tools",
        ],
    },
    Suite {
        name: "unit-sweeps",
        about: "the sweeps among the tests of single crates",
        schedule: Rotation(&[PROGRAM, "src/support/testkit src/xtask/defects"]),
        needs: &[],
        steps: &[
            // Without the wrapper, the crate under test is optimised too.
            "RUSTC_WORKSPACE_WRAPPER= FAULTLINE_SWEEP=1 \
             cargo test --release --quiet --lib --bin xtask -- --include-ignored",
        ],
    },
    Suite {
        name: "determinism",
        about: "all scenarios with two seeds, alone and among eight parallel runs",
        schedule: Rotation(&[PROGRAM, "scenarios tests/cli/determinism.rs"]),
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test cli -- --include-ignored \
             determinism::"],
    },
    Suite {
        name: "rustdoc",
        about: "the links in the documentation of all crates",
        schedule: Rotation(&["src"]),
        needs: &[],
        steps: &["RUSTDOCFLAGS='--cfg madsim -Dwarnings' cargo doc --workspace --no-deps --quiet"],
    },
    Suite {
        name: "explanations",
        about: "the sweeps over explanations, with all scenarios, more seeds and 5,000 planted \
            causes",
        schedule: Rotation(&[
            PROGRAM,
            "scenarios tests/lab/explanations.rs tests/lab/explanations",
        ]),
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test lab -- --include-ignored \
             explanations:: sequence::each_harm"],
    },
    Suite {
        name: "experiments",
        about: "the remedies and causes of all scenarios, checked on other seeds and with \
             irrelevant faults",
        schedule: Rotation(&[PROGRAM, "scenarios tests/lab/experiments.rs"]),
        needs: &[],
        steps: &[
            "FAULTLINE_LONG=1 cargo test --release --quiet --test lab -- --include-ignored \
             experiments::",
            "cargo test --release --quiet --lib -- --ignored catalogue_tests::",
        ],
    },
    Suite {
        name: "explore",
        about: "the search finds the known losses with its whole alphabet, and its reductions hide \
             none",
        schedule: Rotation(&[PROGRAM, "tests/lab/explore.rs"]),
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test lab -- --include-ignored \
             explore::"],
    },
    Suite {
        name: "durability",
        about: "all schedules with two failures, and all attacks; writes reports/durability",
        schedule: Rotation(&[PROGRAM]),
        needs: &[],
        steps: &[
            "$FAULTLINE durability --deep",
            "FAULTLINE_BLESS=1 cargo test --release --quiet --test cli -- --include-ignored \
             durability::",
        ],
    },
    Suite {
        name: "harmless-faults",
        about: "thousands of runs in which added faults must not excuse a planted defect",
        schedule: Rotation(&[PROGRAM, "scenarios tests/lab/harmless_faults.rs"]),
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test lab -- --include-ignored \
             harmless_faults::"],
    },
    Suite {
        name: "rejections",
        about: "every error of every request, injected into a run",
        schedule: Rotation(&[PROGRAM, "tests/lab/faults/rejections.rs"]),
        needs: &[],
        steps: &["FAULTLINE_LONG=1 cargo test --release --quiet --test lab -- --include-ignored \
             rejections::"],
    },
    Suite {
        name: "rdkafka",
        about: "the example of such a program on the real rdkafka crate",
        schedule: Rotation(&[
            SERVER,
            "src/library src/library/rdkafka src/library/tokio examples/invoices",
        ]),
        // It brings Debian's librdkafka. Linking that saves the minutes that the crate's own copy
        // takes to build.
        needs: &["kcat"],
        steps: &["host=$(rustc --print host-tuple); \
                  RUSTFLAGS= cargo test --quiet --target-dir target/without-madsim -p invoices \
                  --test real --config \
                  \"target.$host.rdkafka.rustc-link-lib=['dylib:+verbatim=librdkafka.so.1']\""],
    },
    Suite {
        name: "defects",
        about: "the fuzzer finds every known defect; writes reports/defects.md",
        schedule: Rotation(&[PROGRAM, "src/xtask/defects"]),
        needs: &[],
        steps: &["rm -f reports/defects.jsonl", "$XTASK defects --campaigns 1"],
    },
    Suite {
        name: "mutants",
        about: "the fuzzer still finds the mutants that it has found; writes reports/mutants.md",
        schedule: Rotation(&[PROGRAM, "src/xtask/mutants"]),
        needs: &[],
        steps: &["$XTASK mutants"],
    },
    Suite {
        name: "benchmarks",
        about: "measures the speeds in docs/internals.md",
        schedule: Rotation(&[PROGRAM, "benches src/xtask/bench"]),
        needs: &[],
        steps: &[CLIENTS, "PATH=$PWD/target/clients-venv/bin:$PATH $XTASK bench --write"],
    },
    Suite {
        name: "fresh-clone",
        about: ".ci/run passes in a fresh clone; measures the costs in the READMEs and \
             docs/internals.md",
        schedule: Rotation(&[PROGRAM, ".ci scenarios tests/lab tests/cli src/xtask"]),
        needs: &[],
        steps: &["$XTASK fresh-clone"],
    },
];

/// `cargo xtask dist` is a script, so that the release workflow can call it without building this
/// program first.
pub const DIST: Suite = Suite {
    name: "dist",
    about: "the archive, the wheel, the jar and the npm package",
    schedule: OnRequest,
    needs: &["mvn", "node", "npm"],
    steps: &[BUILD_PACKAGES],
};

/// `cargo xtask cost` is a measurement, so it is not among the suites.
pub const COST: Suite = Suite {
    name: "cost",
    about: "the cost of one record",
    schedule: OnRequest,
    needs: &["valgrind"],
    steps: &[
        "CARGO_PROFILE_RELEASE_DEBUG=line-tables-only cargo build --release --quiet --bin \
         faultline",
        "benches/cost $FAULTLINE",
    ],
};

/// `cargo xtask coverage` is a measurement too. Its script says which version of LLVM's tools it
/// needs.
pub const COVERAGE: Suite = Suite {
    name: "coverage",
    about: "the lines that a campaign reaches",
    schedule: OnRequest,
    needs: &[],
    steps: &["tests/suites/campaigns/coverage"],
};
