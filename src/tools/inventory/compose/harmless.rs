//! The parts of a Compose file that cannot make its cluster less safe.
//!
//! A comparison with a baseline looks at everything else. So a name that is missing from one of
//! these lists stops a gate, and never lets it pass.

use faultline_scenario::settings::is_among;
use faultline_scenario::settings::yaml::Yaml;

use super::sources::{text_of, text_or};
use super::{COMPARED, Image, READ};

/// The keys that cannot change whether a service runs, its settings or its data.
const KEYS: &str =
    "ports expose depends_on labels annotations logging tty stdin_open pull_policy << x-*";

/// These variables of a client are credentials, or set its logging. Any other one may describe a
/// topic.
pub(super) const INCIDENTAL_VARIABLES: &str = "*password *secret *jaas* *credentials \
    *.username *api.key *access.key *secret.key *.pass *token *log.level *loglevel *log4j* \
    logging.level.*";

/// The programs of these images only watch Kafka, or do not know it.
const UNRELATED_IMAGES: &str = "*/prometheus */alertmanager */grafana */grafana-oss */loki \
    */promtail */kafka-exporter */kafka-lag-exporter */node-exporter */jmx-exporter */cadvisor \
    */kafka-ui */kafdrop */akhq */kowl */redpandadata/console */postgres */postgresql */mysql \
    */mariadb */mongo */redis */valkey */minio */elasticsearch */kibana */adminer */pgadmin4";

/// A command of such an image starts its usual program if it begins with one of these.
const USUAL_PROGRAMS: &str = "-* postgres mysqld mariadbd mongod redis-server valkey-server server";

/// These keys do not choose the program of a service either.
const FURTHER_KEYS: &str = "env_file configs secrets profiles pid devices read_only";

/// These words come before the program of a health check.
const WRAPPERS: &str = "CMD CMD-SHELL NONE sh bash -c -ec timeout";

/// These programs change nothing in Kafka.
const PROBES: &str = "nc echo printf grep test [ exit true false cub pg_isready mysqladmin \
    redis-cli valkey-cli mongo mongosh mc zkServer kafka-broker-api-versions";

/// The patterns of the keys of a service that no comparison looks at.
pub(super) fn harmless_keys(service: &Yaml) -> String {
    if has_harmless_health_check(service) { format!("{KEYS} healthcheck") } else { KEYS.to_owned() }
}

/// Whether a service runs the usual program of an image that leaves Kafka alone.
pub(super) fn is_unrelated(services: &Yaml, name: &str, image: &Image) -> bool {
    let service = services.at(name);
    let known = format!("{READ} {KEYS} {COMPARED} {FURTHER_KEYS}");
    let is_usual = |key: &str| is_among(&known, key) && !is_among("build entrypoint", key);
    let command = text_of(service.at("command"));
    let takes_its_mounts = |other: &Yaml| {
        text_or(other.at("extends"), "service") == name
            || other.at("volumes_from").values().any(|it| it.text.split(':').any(|it| it == name))
    };
    is_among(UNRELATED_IMAGES, &format!("/{}", image.path))
        && service.items.iter().all(|(key, _)| is_usual(key))
        && command.split_whitespace().next().is_none_or(|it| is_among(USUAL_PROGRAMS, it))
        && has_harmless_health_check(service)
        && !services.values().any(takes_its_mounts)
}

/// Some files create their topics in a health check, so that clients can wait for them.
fn has_harmless_health_check(service: &Yaml) -> bool {
    let test = text_of(service.at("healthcheck/test")).replace(['"', '\''], "").replace("$(", ";");
    test.split([';', '&', '|', '`', '\n']).all(only_reads)
}

/// Whether one command of a shell is known to change nothing.
fn only_reads(command: &str) -> bool {
    let has = |patterns| command.split_whitespace().any(|word| is_among(patterns, word));
    let words = command.split_whitespace();
    let mut names = words.map(|it| it.rsplit('/').next().unwrap_or(it).trim_end_matches(".sh"));
    match names.find(|it| !is_among(WRAPPERS, it) && it.parse::<u32>().is_err()) {
        // A shell without a program runs its input.
        None => !has("sh bash */sh */bash") || has("-c"),
        Some("curl" | "wget") => {
            let options = command.split_whitespace().skip_while(|it| !is_among("*curl *wget", it));
            options.filter_map(|it| it.strip_prefix('-')).all(is_option_of_download)
        }
        Some(tool)
            if tool.starts_with("kafka-") && has("--list --describe describe cluster-id") =>
        {
            true
        }
        Some(program) => is_among(PROBES, program),
    }
}

/// Whether an option of `curl` or `wget`, without its first dash, is known to send no data.
fn is_option_of_download(option: &str) -> bool {
    is_among("-fail -silent -output -insecure -spider -quiet -no-verbose -tries=*", option)
        || option.chars().all(|letter| "fsSkLIoOquw-".contains(letter))
}
