//! The suites: the short ones of `.ci/run`, and the long ones of `.ci/long` by subject.

use super::{Suite, SuiteSubject};
use crate::site::BUILD_MODULE;

const INSTALL_CLIENTS: &str = "tests/suites/clients/install";
const PRINT_FIXES: &str =
    "cargo test --profile $PROFILE --quiet --lib -- --ignored printed_tests::";
const INSTALL_KAFKA: &str = "tests/suites/kafka/kafka install";
const INSTALL_PLAYWRIGHT: &str = "tests/suites/pages/install";
const BUILD_PACKAGES: &str = "packages/build";

/// `.github/workflows/long.yml` has a job for each subject.
pub const SUBJECTS: &[SuiteSubject] = &[
    SuiteSubject {
        name: "simulator",
        about: "sweeps over seeds, determinism, and a build with all assertions",
        suites: SIMULATOR,
    },
    SuiteSubject { name: "answers", about: "explanations, causes and fixes", suites: ANSWERS },
    SuiteSubject {
        name: "fuzzer",
        about: "what the fuzzer finds, and campaigns on several machines",
        suites: FUZZER,
    },
    SuiteSubject {
        name: "durability",
        about: "searches of all small schedules, and what may exempt a loss",
        suites: DURABILITY,
    },
    SuiteSubject { name: "clients", about: "real client libraries", suites: CLIENTS },
    SuiteSubject {
        name: "server",
        about: "faultline serve under attack, and beside Apache Kafka",
        suites: SERVER,
    },
    SuiteSubject {
        name: "kafka",
        about: "scenarios, findings and predictions on Kafka's own code",
        suites: KAFKA,
    },
    SuiteSubject { name: "incidents", about: "the verdicts of faultline test", suites: INCIDENTS },
    SuiteSubject {
        name: "services",
        about: "users' unmodified services in a simulation",
        suites: SERVICES,
    },
    SuiteSubject {
        name: "release",
        about: "pages, packages, workflows and published metrics",
        suites: RELEASE,
    },
];

/// The long suites that only measure, and have no sample. A subject includes
/// them only in the full sweep. The suite `system` compares a sample of the durability report with
/// new runs.
pub const ONLY_IN_FULL_SWEEP: [&str; 2] = ["durability", "benchmarks"];

/// The suites that `.ci/run` calls for every change.
pub const SHORT: &[Suite] = &[
    Suite {
        name: "system",
        about: "the system tests that are too slow for `cargo test`",
        needs: &[],
        // The skipped tests have long suites of their own.
        steps: &[
            "cargo test --profile $PROFILE --quiet --no-fail-fast --test testbed --test cli -- \
             --ignored --skip experiments:: --skip explore:: --skip planted:: \
             --skip weak::campaigns --skip weakenings::",
        ],
    },
    Suite {
        name: "tools",
        about: "the unit tests and system tests of the second program, and of these chores",
        needs: &[],
        steps: &[
            // With these two among the packages, cargo chooses the features of the release build
            // and reuses it.
            "cargo test --profile $PROFILE --quiet --lib -p faultline-tools -p invoices \
             -p faultline-assess -p faultline-inventory -p faultline-real -p faultline-serve \
             -p faultline-testkit -- --include-ignored",
            "cargo test --profile $PROFILE --quiet --bin faultline-tools --bin xtask",
            "cargo test --profile $PROFILE --quiet --test tools",
            "cargo test --profile $PROFILE --quiet --test tools -- --ignored secrets:: text::",
        ],
    },
    Suite {
        name: "lint",
        about: "JavaScript, Python and shell scripts",
        needs: &["node", "npm"],
        steps: &["tests/suites/lint/run"],
    },
    Suite {
        name: "site",
        about: "every document has a page on the site, and no link is dead",
        needs: &[],
        steps: &["cargo test --profile $PROFILE --quiet --test site"],
    },
    Suite {
        name: "committed-pages",
        about: "every page in `reports` works in a real browser",
        needs: &["chromium"],
        steps: &[
            INSTALL_PLAYWRIGHT,
            "target/pages-venv/bin/pytest --quiet tests/suites/pages/test_committed.py",
        ],
    },
    Suite {
        name: "wasm-check",
        about: "the simulator compiles for a browser",
        // The compression libraries are written in C.
        needs: &["clang"],
        steps: &[
            "rustup target add wasm32-unknown-unknown",
            "CARGO_INCREMENTAL=0 cargo check --quiet -p faultline-teach --lib --target \
             wasm32-unknown-unknown",
        ],
    },
];

const SIMULATOR: &[Suite] = &[
    Suite {
        name: "sweeps",
        about: "the sweeps over seeds and scenarios, of which `cargo test` takes a sample",
        needs: &[],
        steps: &[
            // The skipped tests have long suites of their own.
            "FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --no-fail-fast --test \
             testbed --test cli -- --include-ignored --skip experiments:: --skip explore:: --skip \
             explanations:: --skip harmless_faults:: --skip determinism:: --skip fixes:: --skip \
             drawn_answers:: --skip weak::campaigns --skip weakenings:: --skip laws:: \
             --skip paths::",
            "FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test tools \
             assess::generated::",
        ],
    },
    Suite {
        name: "unit-sweeps",
        about: "the sweeps among the tests of single crates",
        needs: &[],
        steps: &[
            // Without the wrapper, the crate under test is optimised too.
            "RUSTC_WORKSPACE_WRAPPER= FAULTLINE_LONG=$SAMPLE \
             cargo test --profile $PROFILE --quiet --lib --bin xtask -- --include-ignored \
             --skip catalogue_tests::",
            "RUSTC_WORKSPACE_WRAPPER= FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet \
             --lib -p faultline-tools -p invoices -p faultline-real -- observer_tests::",
        ],
    },
    Suite {
        name: "determinism",
        about: "all scenarios with two seeds, alone and among eight parallel runs",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test cli -- \
             --include-ignored determinism::"],
    },
    Suite {
        name: "budgets",
        about: "a few small commands take at most a fifth more instructions and memory than before",
        needs: &["valgrind"],
        steps: &["cargo xtask-release bench budget"],
    },
    Suite {
        name: "assertions",
        about: "the system tests with checks for overflow and all assertions, and without madsim",
        needs: &[],
        // RUSTFLAGS replaces `--cfg madsim`, so this is also how users of the library build it.
        steps: &["RUSTFLAGS='-C debug-assertions=on' cargo test --profile $PROFILE --quiet \
             --test testbed --test cli --no-fail-fast \
             --target-dir target/assertions -- --include-ignored \
             --skip experiments:: --skip explore:: --skip planted:: --skip documents::"],
    },
    Suite {
        name: "asserted-runs",
        about: "all scenarios and 1,000 fuzzed seeds in the same build as `assertions`",
        needs: &[],
        steps: &[
            "RUSTFLAGS='-C debug-assertions=on' cargo build --profile $PROFILE --quiet --bin \
             faultline --lib --target-dir target/assertions",
            "target/assertions/$PROFILE/faultline run scenarios --no-experiments \
             --out target/assertions/reports",
            "target/assertions/$PROFILE/faultline fuzz --seeds 1000 --explain-all --no-shrink",
        ],
    },
];

const ANSWERS: &[Suite] = &[
    Suite {
        name: "laws",
        about: "the laws of a true verdict and of a search, on generated services",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test testbed -- \
             --include-ignored laws::"],
    },
    Suite {
        name: "verdicts",
        about: "all scenarios and some generated services, with the further seeds that a user gets",
        needs: &[],
        steps: &[
            "$FAULTLINE run scenarios --out target/verdicts",
            "FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test cli -- \
             --ignored seeds::",
        ],
    },
    Suite {
        name: "explanations",
        about: "the sweeps over explanations, with all scenarios, more seeds and 2,000 planted \
            causes",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test testbed -- \
             --include-ignored explanations:: paths::"],
    },
    Suite {
        name: "experiments",
        about: "the fixes and causes of the scenarios, checked on other seeds and with \
             irrelevant faults",
        needs: &[],
        steps: &[
            "FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test testbed \
             --test cli -- --include-ignored experiments::",
            "FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --lib -- --ignored \
             catalogue_tests::",
        ],
    },
    Suite {
        name: "fixes",
        about: "no fix of any shipped scenario weakens a guarantee, and public reports get theirs",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test testbed -- \
             --include-ignored fixes:: drawn_answers::"],
    },
];

const FUZZER: &[Suite] = &[
    Suite {
        name: "defects",
        about: "the fuzzer finds the known defects; the full sweep writes reports/defects.md",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE $XTASK defects --campaigns 1"],
    },
    Suite {
        name: "weak-setups",
        about: "the fuzzer finds written and generated weak setups, and passes their safe twins",
        needs: &[],
        steps: &[
            "cargo test --profile $PROFILE --quiet --test cli -- --ignored weak::campaigns",
            "cargo test --profile $PROFILE --quiet --test testbed -- --ignored weakenings::",
        ],
    },
    Suite {
        name: "mutants",
        about: "the fuzzer still finds its mutants; the full sweep writes reports/mutants.md",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE $XTASK mutants"],
    },
    Suite {
        name: "old-transactions",
        about: "the fuzzer finds what old transaction settings allow",
        needs: &[],
        steps: &[
            // The late batch takes about 250 seeds on average, so 600 missed it when the runs
            // changed.
            "$FAULTLINE fuzz tests/fixtures/cases/old-transactions.toml --profile replication \
             --seeds 2000 --no-shrink >target/old-transactions || [ $? = 1 ]",
            "grep -q '^aborted-read' target/old-transactions",
            "grep -q '^unreadable' target/old-transactions",
        ],
    },
    Suite {
        name: "slurm",
        about: "a small campaign through Slurm",
        needs: &[],
        steps: &["tests/suites/campaigns/run $FAULTLINE"],
    },
];

const DURABILITY: &[Suite] = &[
    Suite {
        name: "durability",
        about: "all schedules with two failures, and many seeds; writes reports/durability",
        needs: &[],
        steps: &[
            "$FAULTLINE durability --deep --out reports/durability",
            "FAULTLINE_BLESS=1 cargo test --profile $PROFILE --quiet --test cli -- \
             --include-ignored durability::",
        ],
    },
    Suite {
        name: "explore",
        about: "the search finds the known losses with its whole alphabet, and its reductions hide \
             none",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test testbed -- \
             --include-ignored explore::"],
    },
    Suite {
        name: "harmless-faults",
        about: "thousands of runs in which added faults must not exempt a planted defect",
        needs: &[],
        steps: &["FAULTLINE_LONG=$SAMPLE cargo test --profile $PROFILE --quiet --test testbed -- \
             --include-ignored harmless_faults::"],
    },
];

const CLIENTS: &[Suite] = &[
    Suite {
        name: "clients",
        about: "real clients against faultline serve",
        needs: &[],
        steps: &[INSTALL_CLIENTS, "tests/suites/clients/run"],
    },
    Suite {
        name: "client-profiles",
        about: "each client profile does the same damage as the real client",
        needs: &["go", "mvn", "node", "npm"],
        steps: &[
            INSTALL_KAFKA,
            "tests/suites/clients/profiles/defaults",
            "tests/suites/clients/profiles/inside",
            "tests/suites/clients/profiles/transactions",
            "tests/suites/clients/profiles/confirm",
        ],
    },
    Suite {
        name: "client-fixes",
        about: "each real client starts with the lines that a Fix can print",
        needs: &["go", "mvn", "node", "npm"],
        steps: &[INSTALL_KAFKA, PRINT_FIXES, "tests/suites/clients/profiles/fixes/run"],
    },
    Suite {
        name: "transactions",
        about: "transactions of real clients",
        needs: &["mvn"],
        steps: &[
            INSTALL_CLIENTS,
            "tests/suites/clients/spring/run $FAULTLINE",
            "$PYTHON tests/suites/clients/exactly_once.py $FAULTLINE 600",
        ],
    },
    Suite {
        name: "rdkafka",
        about: "the example of such a program on the real rdkafka crate",
        // It brings Debian's librdkafka. Linking that saves the minutes that the crate's own copy
        // takes to build.
        needs: &["kcat"],
        steps: &["host=$(rustc --print host-tuple); \
                  RUSTFLAGS= cargo test --quiet --target-dir target/without-madsim -p invoices \
                  --test real --config \
                  \"target.$host.rdkafka.rustc-link-lib=['dylib:+verbatim=librdkafka.so.1']\""],
    },
    Suite {
        name: "examples",
        about: "the examples for tests in Python, JavaScript and Java",
        needs: &["node", "npm", "mvn"],
        steps: &[
            INSTALL_CLIENTS,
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
];

const SERVER: &[Suite] = &[
    Suite {
        name: "attacks",
        about: "attacks on faultline serve",
        needs: &[],
        steps: &["tests/suites/attacks/run $FAULTLINE"],
    },
    Suite {
        name: "frames",
        about: "broken frames against faultline serve",
        needs: &["mvn"],
        steps: &[INSTALL_KAFKA, "tests/suites/attacks/frames $FAULTLINE 200000"],
    },
    Suite {
        name: "kills",
        about: "faultline serve survives kill -9",
        needs: &[],
        steps: &[
            INSTALL_CLIENTS,
            "$PYTHON tests/suites/attacks/kills $FAULTLINE 100 --brokers 3",
            "$PYTHON tests/suites/attacks/kills $FAULTLINE 100 --brokers 1",
        ],
    },
    Suite {
        name: "kafka-responses",
        about: "the same responses as Apache Kafka",
        needs: &["mvn"],
        steps: &[INSTALL_KAFKA, "tests/suites/kafka/compare/run $FAULTLINE 1650"],
    },
    Suite {
        name: "kafka-tools",
        about: "the same output from Kafka's tools and Java clients",
        needs: &["mvn"],
        steps: &[
            INSTALL_KAFKA,
            "tests/suites/kafka/compare/run tools $FAULTLINE 81",
            "tests/suites/kafka/compare/run clients $FAULTLINE 69",
            "tests/suites/kafka/compare/run shares $FAULTLINE 20",
        ],
    },
    Suite {
        name: "kafka-controllers",
        about: "Kafka's tools on three brokers and three controllers",
        needs: &["mvn"],
        steps: &[INSTALL_KAFKA, "tests/suites/kafka/controllers/run $FAULTLINE"],
    },
    Suite {
        name: "kafka-directories",
        about: "the same data directories as Apache Kafka",
        needs: &["mvn"],
        steps: &[INSTALL_KAFKA, "tests/suites/kafka/directories/run $FAULTLINE"],
    },
    Suite {
        name: "librdkafka",
        about: "librdkafka's own tests pass on faultline serve if they pass on Apache Kafka",
        needs: &["mvn", "npm", "g++", "make"],
        steps: &[
            INSTALL_KAFKA,
            "tests/suites/install rapidjson-dev libzstd-dev",
            "tests/suites/clients/suites $FAULTLINE librdkafka",
        ],
    },
];

const KAFKA: &[Suite] = &[
    Suite {
        name: "kafka-findings",
        about: "Kafka's own code agrees with the model and shows our findings, and a seed repeats",
        needs: &["mvn"],
        steps: &["PATH=$(dirname $FAULTLINE):$PATH FAULTLINE_LONG=$SAMPLE \
             cargo test --profile $PROFILE --quiet --test tools -- --ignored on_kafka::"],
    },
    Suite {
        name: "kafka-fuzz",
        about: "Apache Kafka keeps its promises in a series of generated episodes",
        needs: &["mvn"],
        steps: &["$FAULTLINE fuzz --on kafka --seeds 1 --no-shrink --out target/kafka-fuzz"],
    },
    Suite {
        name: "kafka-durability",
        about: "Kafka loses records in the same cells; writes reports/durability/on-kafka.json",
        needs: &["mvn"],
        steps: &[
            "tests/suites/kafka/durability $FAULTLINE",
            "FAULTLINE_BLESS=1 cargo test --profile $PROFILE --quiet --test cli -- \
             --include-ignored durability::",
        ],
    },
    Suite {
        name: "kafka-fixes",
        about: "each command and line that a Fix can print for servers takes effect on Kafka",
        needs: &["mvn", "python3"],
        steps: &[INSTALL_KAFKA, PRINT_FIXES, "tests/suites/kafka/fixes"],
    },
    Suite {
        name: "kafka-decisions",
        about: "plays the scenarios that reports/decisions.md still lacks, and writes that table",
        needs: &["mvn", "python3"],
        steps: &["tests/suites/kafka/decisions $FAULTLINE 10"],
    },
    Suite {
        name: "kafka-mirror",
        about: "a failover costs the same with MirrorMaker 2 as with the simulated mirror",
        needs: &["mvn"],
        steps: &[
            "tests/suites/kafka/mirror/mirror-maker install",
            "$FAULTLINE run tests/suites/kafka/mirror/crash.toml --allow-commands --out \
             target/kafka-mirror/reports",
            "$FAULTLINE run tests/suites/kafka/mirror/large-records.toml --allow-commands --out \
             target/kafka-mirror/reports",
            "$XTASK mirror",
        ],
    },
    Suite {
        name: "kafka-assess",
        about: "faultline assess predicts which topics of Apache Kafka stop with a rack, and its \
             fixes work",
        needs: &["mvn", "openssl", "python3"],
        steps: &[
            INSTALL_KAFKA,
            "tests/suites/kafka/restart $FAULTLINE",
            "tests/suites/kafka/assess $FAULTLINE",
        ],
    },
    Suite {
        name: "kafka-full-disk",
        about: "Apache Kafka fills its disk as the scenario retention-is-per-partition says",
        needs: &["mvn"],
        steps: &[INSTALL_KAFKA, "tests/suites/kafka/full-disk"],
    },
];

const INCIDENTS: &[Suite] = &[Suite {
    name: "incidents",
    about: "right programs pass the incidents, and wrong ones fail them",
    needs: &["sqlite3", "curl"],
    steps: &[INSTALL_CLIENTS, "$PYTHON -m pytest -q -n 2 tests/suites/programs/incidents"],
}];

const SERVICES: &[Suite] = &[Suite {
    name: "services",
    about: "the examples in four languages, databases, Kafka Streams and published programs",
    needs: &["psql", "sqlite3", "redis-server", "go", "node", "npm", "mvn"],
    steps: &[
        INSTALL_CLIENTS,
        INSTALL_KAFKA,
        "examples/services/build",
        "examples/streams/build",
        "GOBIN=$PWD/target/published go install \
         github.com/IBM/sarama/tools/kafka-producer-performance@v1.62.0",
        "$PYTHON -m pytest -q -n 2 tests/suites/programs/services",
    ],
}];

const RELEASE: &[Suite] = &[
    Suite {
        name: "pages",
        about: "pages in a real browser",
        needs: &["chromium"],
        steps: &[INSTALL_PLAYWRIGHT, "target/pages-venv/bin/pytest tests/suites/pages"],
    },
    Suite {
        name: "web",
        about: "the same digests in a WebAssembly module",
        needs: &["clang", "node"],
        steps: &["tests/suites/web/run $FAULTLINE"],
    },
    Suite {
        name: "web-pages",
        about: "the playground with that module, in a real browser",
        needs: &["clang", "chromium"],
        steps: &[
            BUILD_MODULE,
            INSTALL_PLAYWRIGHT,
            // The other pages do not load the module.
            "target/pages-venv/bin/pytest tests/suites/pages --module=$MODULE \
             -k 'playground or site'",
        ],
    },
    Suite {
        name: "packages",
        about: "each package works in an empty project without Rust",
        needs: DIST.needs,
        steps: &["rm -rf target/dist", BUILD_PACKAGES, "tests/suites/packages/run target/dist"],
    },
    Suite {
        name: "crates",
        about: "each crate builds from its package, and a new project runs the README's example",
        needs: &["python3"],
        steps: &["tests/suites/packages/crates"],
    },
    Suite {
        name: "from-git",
        about: "the program of `cargo install --git` gives the same digests outside the checkout",
        needs: &["python3"],
        steps: &["tests/suites/packages/from-git $FAULTLINE"],
    },
    Suite {
        name: "workflow",
        about: "the workflows are valid",
        needs: &["go"],
        steps: &["go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12"],
    },
    Suite {
        name: "rustdoc",
        about: "the links in the documentation of all crates",
        needs: &[],
        steps: &["RUSTDOCFLAGS='--cfg madsim -Dwarnings' cargo doc --workspace --no-deps --quiet \
             --features faultline-sim/serve"],
    },
    Suite {
        name: "benchmarks",
        about: "measures the speeds of each feature, the simulation, the log and the checkers",
        needs: &[],
        steps: &[
            INSTALL_CLIENTS,
            "PATH=$PWD/target/clients-venv/bin:$PATH cargo xtask-release bench",
        ],
    },
];

/// `cargo xtask dist` is a script, so that each job of the release workflow can call its own part.
pub const DIST: Suite = Suite {
    name: "dist",
    about: "the archive, the wheel, the jar and the npm package",
    needs: &["mvn", "node", "npm"],
    steps: &[BUILD_PACKAGES],
};

/// `cargo xtask bless` changes files, so it is not among the suites. The tables that take minutes
/// to measure have long suites of their own.
pub const BLESS: Suite = Suite {
    name: "bless",
    about: "all expected outputs",
    needs: &[],
    steps: &[
        "cargo run --profile $PROFILE --quiet -- clients --out reports/clients >/dev/null",
        // A document can show a picture that a later test writes, so the slow tests come first.
        "FAULTLINE_BLESS=1 INSTA_UPDATE=always cargo test --profile $PROFILE --quiet \
         --no-fail-fast --test cli --test testbed -- --ignored course:: documents:: \
         the_files_follow_from_the_results the_explanations_of_",
        "FAULTLINE_BLESS=1 INSTA_UPDATE=always cargo test --profile $PROFILE --quiet \
         --no-fail-fast",
    ],
};

/// `cargo xtask cost` is a measurement, so it is not among the suites.
pub const COST: Suite = Suite {
    name: "cost",
    about: "the cost of one record",
    needs: &["valgrind"],
    steps: &[
        "CARGO_PROFILE_RELEASE_DEBUG=line-tables-only cargo build --release --quiet --bin \
         faultline",
        "benches/cost target/release/faultline",
    ],
};

/// `cargo xtask coverage` is a measurement too. Its script says which version of LLVM's tools it
/// needs.
pub const COVERAGE: Suite = Suite {
    name: "coverage",
    about: "the lines that a campaign reaches",
    needs: &[],
    steps: &["tests/suites/campaigns/coverage"],
};
