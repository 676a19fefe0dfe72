//! `faultline assess` on files as people and their systems save them.

use std::fs;

use super::Answer;

const SERVER: &str = "node.id=1
process.roles=broker,controller
controller.quorum.voters=1@k1:9093,2@k2:9093,3@k3:9093
log.dirs=D:\\\\kafka\\\\data\\\\
min.insync.replicas=3
";

const TOPICS: &str = "\
Topic: payments\tPartitionCount: 1\tReplicationFactor: 3\tConfigs: retention.ms=86400000
\tTopic: payments\tPartition: 0\tLeader: 1\tReplicas: 1,2,3\tIsr: 1,2,3\tElr: \tLastKnownElr: \n";

fn assess(files: &[(&str, &[u8])], line: &str) -> Answer {
    let directory = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        fs::write(directory.path().join(name), bytes).unwrap();
    }
    Answer::of(directory.path(), line)
}

/// The bytes that PowerShell's `>` writes.
fn from_powershell(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_restart_is_not_safe_however_the_files_were_saved() {
    let line = "server.properties topics.txt --restart 1";
    for server in [
        SERVER.into(),
        from_powershell(SERVER),
        [b"# R\xe9glages\n", SERVER.as_bytes()].concat(),
        format!("# In C:\\users\n{SERVER}").replace('\n', "\r").into(),
    ] {
        for topics in [TOPICS.into(), from_powershell(TOPICS)] {
            let files = [("server.properties", &server[..]), ("topics.txt", &topics[..])];
            assess(&files, line).says(1, &["NOT safe"]);
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_producer_keeps_its_acks_however_its_file_was_saved() {
    for producer in [
        b"ssl.ca.location=C:\\\\certs\\\\\nacks=1\n".to_vec(),
        b"# Producer\racks=1\r".to_vec(),
        from_powershell("acks=1\n"),
    ] {
        let files = [("p.properties", &producer[..]), ("topics.txt", TOPICS.as_bytes())];
        let answer = assess(&files, "topics.txt --producer p.properties").says(0, &["acks=1"]);
        assert!(!answer.text.contains("acks=all (assumed)"), "{}", answer.text);
    }
}

#[test]
fn malformed_bytes_in_a_listing_are_an_error_with_their_line() {
    let topics = [TOPICS.as_bytes(), b"# \xe9\n"].concat();
    assess(&[("topics.txt", &topics)], "topics.txt").says(2, &["line 3 is not UTF-8"]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn the_scenario_of_a_cluster_has_its_ephemeral_storage() {
    let both = include_str!("../../fixtures/assess/ephemeral.yaml");
    let only_zookeeper = both.replacen("type: ephemeral", "type: persistent-claim", 1);
    for (resource, storage) in [
        (both, "storage = \"ephemeral\"\n"),
        (&only_zookeeper, "storage = { ephemeral = [\"controller(1)\", \"controller(2)\""),
    ] {
        let answer = assess(&[("kafka.yaml", resource.as_bytes())], "kafka.yaml");
        let scenario = answer.file("cluster.toml").expect(&answer.text);
        assert!(scenario.contains(storage), "{scenario}");
    }
}
