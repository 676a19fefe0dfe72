//! The variables and files that a program finds on its machine, and the brokers' side of its TLS
//! and SASL.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use faultline_lockstep::{Launch, PRIVATE_DIRECTORY};
use faultline_scenario::{Secrets, Word};
use faultline_security::{Authority, Listener, Logins, TRUST_STORE_PASSWORD};
use faultline_world::HostPort;

use super::Host;
use super::routes::NAME_SERVER;

/// These options more than halve the cost of a JVM's start. Options on its command line take
/// precedence.
pub const QUICK_JVM: &str =
    "-XX:TieredStopAtLevel=1 -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote";

/// librdkafka's wheels look here first, whatever `SSL_CERT_FILE` says.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// A path with its content.
type File = (PathBuf, Vec<u8>);

impl Host {
    pub(super) fn surroundings(&self, secrets: &Secrets, seed: u64) -> (Launch, Listener) {
        let command = &self.command;
        let words = Vec::from_iter(command.words.iter().map(|word| word.reveal(secrets)));
        let brokers = &self.routes.brokers;
        let authority = Authority::new(
            b"simulation",
            brokers.iter().map(|broker| broker.host.clone()).collect(),
        );
        let [pem, store] =
            ["ca.pem", "truststore.jks"].map(|name| format!("{PRIVATE_DIRECTORY}/{name}"));

        let mut environment = revealed(&command.environment, secrets);
        let (variables, file) = self.directions();
        let trust = ["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"].map(|key| (key, pem.clone()));
        for (key, value) in variables.into_iter().chain(trust) {
            environment.entry(key.to_owned()).or_insert(value);
        }
        let java = environment
            .entry("JAVA_TOOL_OPTIONS".to_owned())
            .or_insert_with(|| QUICK_JVM.to_owned());
        *java = format!(
            "-XX:-UsePerfData -Djavax.net.ssl.trustStore={store} \
             -Djavax.net.ssl.trustStorePassword={TRUST_STORE_PASSWORD} {java}"
        );

        let trusted =
            SYSTEM_AUTHORITIES.into_iter().chain([pem.as_str()]).chain(command.ca_file.as_deref());
        let mut replaced_files =
            Vec::from_iter(trusted.map(|path| {
                (Path::new(&command.directory).join(path), authority.pem().into_bytes())
            }));
        replaced_files.push((store.into(), authority.trust_store()));
        replaced_files.extend(file);
        // There is no UDP, so resolvers must use TCP.
        replaced_files.push((
            "/etc/resolv.conf".into(),
            format!("nameserver {NAME_SERVER}\noptions use-vc\n").into(),
        ));

        let logins = if command.logins.is_empty() {
            let values = revealed(&command.environment, secrets).into_values();
            Logins::Any { candidates: values.chain(words.clone()).collect() }
        } else {
            Logins::Known(revealed(&command.logins, secrets))
        };
        let listener = Listener {
            tls: Some(authority.server(true)),
            logins: Some(Arc::new(logins)),
            is_strict: false,
        };

        let launch = Launch {
            command: words,
            directory: PathBuf::from(&command.directory),
            files: Some(self.mount.clone()),
            replaced_files,
            captures_stdout: self.checks.is_some(),
            environment,
            host_name: self.name.to_string(),
            hosts: self.routes.hosts(self.name),
            watched_file: command.processed_file.as_ref().map(PathBuf::from),
            seed,
            ..Launch::default()
        };
        (launch, listener)
    }

    /// The variables that lead it to the brokers, and the `mm2.properties` of a mirror.
    fn directions(&self) -> (Vec<(&'static str, String)>, Option<File>) {
        let Some((mirror, options)) = &self.mirror else {
            let servers =
                Vec::from_iter(self.routes.brokers.iter().map(HostPort::to_string)).join(",");
            return (vec![("BOOTSTRAP_SERVERS", servers)], None);
        };

        // Java resolves a name such as `west/broker-1`, but does not accept it in
        // `bootstrap.servers`.
        let address =
            |broker: &HostPort| format!("{}:{}", self.routes.address_of(&broker.host), broker.port);
        let [source, target] = [&options.source, &options.target]
            .map(|brokers| Vec::from_iter(brokers.iter().map(address)).join(","));

        let path = format!("{PRIVATE_DIRECTORY}/mm2.properties");
        let file = (PathBuf::from(&path), mirror.properties_file(&source, &target).into_bytes());
        let variables = vec![
            ("MM2_PROPERTIES", path),
            ("SOURCE_BOOTSTRAP_SERVERS", source),
            ("TARGET_BOOTSTRAP_SERVERS", target),
        ];
        (variables, Some(file))
    }
}

fn revealed(pairs: &BTreeMap<String, Word>, secrets: &Secrets) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, word)| (name.clone(), word.reveal(secrets))).collect()
}
