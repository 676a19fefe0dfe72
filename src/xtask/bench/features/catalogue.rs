//! The features that are measured.
//!
//! The sizes keep the sum below ten minutes of processor time. No command is limited by wall time,
//! so a faster program does the same work.

use serde::Serialize;

use super::inputs::{self, Input};

/// A feature, and how a user calls it.
#[derive(Serialize)]
pub struct Feature {
    pub name: &'static str,
    /// A shell command. `$N` is the size, `$SEED` the seed, and `$ROOT` the top of the repository.
    pub command: &'static str,
    /// What `$N` counts.
    pub dimension: &'static str,
    /// A small size and ten times that, or only one for a yardstick or a slow command.
    pub sizes: &'static [u64],
    #[serde(skip)]
    pub inputs: &'static [Input],
    #[serde(skip)]
    pub needs: &'static [Need],
    /// If the command has done its work, it ends with one of these, and `prints` is in its output.
    #[serde(skip)]
    pub exit_codes: &'static [i32],
    #[serde(skip)]
    pub prints: &'static str,
}

/// Something that a machine may lack.
#[derive(Clone, Copy)]
pub enum Need {
    /// The second program, beside the measured one.
    Tools,
    /// A real client.
    Client,
}

impl Feature {
    /// The library is part of `xtask`, so no second program has it.
    pub fn is_library(&self) -> bool {
        self.command.starts_with("xtask ")
    }
}

impl Need {
    pub fn name(self) -> &'static str {
        match self {
            Need::Tools => "faultline-tools",
            Need::Client => "python with confluent-kafka",
        }
    }
}

/// What most features have in common: they pass, on a drawn service whose load grows.
const USUAL: Feature = Feature {
    name: "",
    command: "",
    dimension: "times the load",
    sizes: &[1, 10],
    inputs: &[],
    needs: &[],
    exit_codes: &[0],
    prints: "PASS",
};

/// Among many fresh runs, one may show a bug or a known defect. Finding that is their work too.
const ANY_VERDICT: &[i32] = &[0, 1];

pub const FEATURES: &[Feature] = &[
    Feature {
        name: "run, the README's first",
        command: "faultline run \"$ROOT/scenarios/acks/leader-power-loss.toml\" --jobs 1",
        dimension: "file",
        sizes: &[1],
        prints: "seeds with none",
        ..USUAL
    },
    Feature {
        name: "run, one seed",
        command: "faultline run failing.toml --no-experiments --jobs 1",
        sizes: &[20, 200],
        inputs: &[inputs::FAILING],
        exit_codes: &[1],
        prints: "FAIL",
        ..USUAL
    },
    Feature {
        name: "run, passing",
        command: "faultline run service.toml --jobs 1",
        inputs: &[inputs::SERVICE],
        prints: "\nSeeds ",
        ..USUAL
    },
    Feature {
        name: "run, failing",
        command: "faultline run failing.toml --jobs 1",
        inputs: &[inputs::FAILING],
        exit_codes: &[1],
        prints: "seeds that pass",
        ..USUAL
    },
    Feature {
        name: "run, a folder",
        // One of many fresh services may show a known defect.
        command: "faultline run services --no-experiments --jobs 1 | tee out; \
            grep -qE \"^($N|$(($N - 1))) of $N scenarios\" out",
        dimension: "files",
        sizes: &[4, 40],
        inputs: &[inputs::SERVICES],
        prints: "index.html",
        ..USUAL
    },
    Feature {
        name: "run --vary",
        command: "faultline run failing.toml --jobs 1 \
            --vary \"fault(1).for=$(seq -f %gs 21 $((20 + $N)) | paste -sd, -)\"",
        dimension: "values",
        sizes: &[2, 20],
        inputs: &[inputs::FAILING_AS_DRAWN],
        exit_codes: &[1],
        prints: "values do not pass",
        ..USUAL
    },
    Feature {
        name: "run --baseline",
        command: "faultline run changed.toml --baseline service.toml --jobs 1",
        inputs: &[inputs::SERVICE, inputs::CHANGED],
        prints: "changed.toml against service.toml",
        ..USUAL
    },
    Feature {
        name: "run, the base of the next two",
        command: "faultline run members.toml --no-experiments --jobs 1",
        dimension: "members",
        sizes: &[2],
        inputs: &[inputs::MEMBERS],
        ..USUAL
    },
    Feature {
        name: "run, many members",
        command: "faultline run members.toml --no-experiments --jobs 1",
        dimension: "members",
        sizes: &[100, 1_000],
        inputs: &[inputs::MEMBERS],
        ..USUAL
    },
    Feature {
        name: "run, many faults",
        command: "faultline run faults.toml --no-experiments --jobs 1",
        dimension: "faults",
        sizes: &[1_000, 10_000],
        inputs: &[inputs::FAULTS],
        ..USUAL
    },
    Feature {
        name: "fuzz, no file",
        command: "faultline fuzz --seed $SEED --seeds $N --no-shrink --jobs 1",
        dimension: "seeds",
        sizes: &[25, 250],
        exit_codes: ANY_VERDICT,
        prints: " runs failed",
        ..USUAL
    },
    Feature {
        name: "fuzz, a passing file",
        command: "faultline fuzz service.toml --seeds 5 --no-shrink --jobs 1",
        inputs: &[inputs::SERVICE],
        exit_codes: ANY_VERDICT,
        prints: "a rack loses power",
        ..USUAL
    },
    Feature {
        name: "fuzz, a failing file",
        command: "faultline fuzz failing.toml --jobs 1",
        // With ten times the load, its search for a fix takes up to four minutes.
        sizes: &[1],
        inputs: &[inputs::FAILING],
        exit_codes: &[1],
        prints: "a rack loses power",
        ..USUAL
    },
    Feature {
        name: "durability",
        command: "faultline durability --seeds 1 --schedules $N --jobs 1",
        dimension: "schedules",
        sizes: &[10, 100],
        prints: "durability.svg",
        ..USUAL
    },
    Feature {
        name: "explore",
        command: "faultline explore three-records --set records=$N --variant acks=all --seed $SEED \
            --schedules 300 --samples 300 --jobs 1",
        dimension: "records",
        sizes: &[3, 30],
        prints: "schedules with 1 failure",
        ..USUAL
    },
    Feature {
        name: "replay",
        command: "faultline run failing.toml --no-experiments; \
            faultline replay reports/failing --no-experiments --jobs 1",
        sizes: &[5, 50],
        inputs: &[inputs::FAILING],
        prints: "gave the saved digest",
        ..USUAL
    },
    Feature {
        name: "shrink",
        command: "faultline shrink failing.toml --time 1h",
        inputs: &[inputs::FAILING],
        exit_codes: &[1],
        prints: "shrunk from",
        ..USUAL
    },
    Feature {
        name: "merge",
        command: "faultline fuzz --seed $SEED --seeds $N --shard 1/1 --out shards --jobs 1 && \
            faultline merge shards --jobs 1",
        dimension: "seeds",
        sizes: &[10, 100],
        exit_codes: ANY_VERDICT,
        prints: "shards/report.html",
        ..USUAL
    },
    Feature {
        name: "check",
        command: "faultline check history.jsonl --expect lost=0",
        dimension: "operations",
        sizes: &[100_000, 1_000_000],
        inputs: &[inputs::HISTORY],
        prints: "every expectation holds",
        ..USUAL
    },
    Feature {
        name: "assess",
        command: "faultline assess topics.txt --racks 1=a,2=b,3=c,4=a,5=b,6=c,7=a,8=b,9=c --jobs 1",
        dimension: "topics",
        sizes: &[400, 4_000],
        inputs: &[inputs::TOPICS],
        needs: &[Need::Tools],
        prints: "assess/report.html",
        ..USUAL
    },
    Feature {
        name: "test",
        command: "seq $N >orders.jsonl && faultline test --input orders.jsonl --jobs 1 \
            --incident program,leader --processed 'billed {value}' -- \
            python \"$ROOT/examples/services/billing.py\" fixed",
        dimension: "records",
        sizes: &[200, 2_000],
        needs: &[Need::Tools, Need::Client],
        prints: "billing passed all",
        ..USUAL
    },
    Feature {
        name: "library, 20 cases of proptest",
        command: "xtask bench-library service.toml --cases 20 --seed $SEED",
        inputs: &[inputs::SERVICE],
        prints: "20 cases",
        ..USUAL
    },
    Feature {
        name: "library, the incidents",
        command: "xtask bench-library service.toml",
        inputs: &[inputs::SERVICE],
        prints: "a rack loses power",
        ..USUAL
    },
    Feature {
        name: "serve, start and stop",
        // The server ends when its input closes, which it does once the addresses are printed.
        command: "mkfifo input && faultline serve --temporary --brokers $N <input | \
            head -n 1 3>input",
        dimension: "brokers",
        sizes: &[3, 30],
        needs: &[Need::Tools],
        prints: ",127.0.0.1:",
        ..USUAL
    },
    Feature {
        name: "serve, a real client",
        command: "python \"$ROOT/benches/client.py\" $N | tee note",
        dimension: "records",
        sizes: &[100_000, 1_000_000],
        needs: &[Need::Tools, Need::Client],
        prints: "records/s written",
        ..USUAL
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_size_is_ten_times_the_small_one() {
        for Feature { name, sizes, .. } in FEATURES {
            assert!(sizes.len() == 1 || sizes == &[sizes[0], 10 * sizes[0]], "{name}");
        }
    }

    #[test]
    fn each_command_names_its_inputs_and_depends_on_its_size() {
        for Feature { name, command, sizes, inputs, .. } in FEATURES {
            assert!(inputs.iter().all(|input| command.contains(input.name)), "{name}");
            assert!(sizes.len() == 1 || command.contains("$N") || !inputs.is_empty(), "{name}");
        }
    }
}
