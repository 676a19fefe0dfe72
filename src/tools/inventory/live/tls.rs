//! TLS and mutual TLS, from the settings of Java's clients or of librdkafka.
//!
//! Only PEM is read. JKS and PKCS12 need ciphers of their own, so the error names the command that
//! converts them.

use std::path::Path;
use std::sync::Arc;

use faultline_scenario::FileKind;
use faultline_scenario::escape::shell_word;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use super::connection::Outcome;
use super::setting;
use crate::Config;

pub type Tls = Arc<ClientConfig>;

/// Each list has Java's keys, and then librdkafka's. A key that ends in `.location` names a file.
const AUTHORITIES: [&str; 4] =
    ["ssl.truststore.certificates", "ssl.truststore.location", "ssl.ca.pem", "ssl.ca.location"];
const CHAIN: [&str; 4] = [
    "ssl.keystore.certificate.chain",
    "ssl.keystore.location",
    "ssl.certificate.pem",
    "ssl.certificate.location",
];
const KEY: [&str; 4] =
    ["ssl.keystore.key", "ssl.keystore.location", "ssl.key.pem", "ssl.key.location"];

/// The first bytes of a JKS file, read as Latin-1.
const JKS_MAGIC: &str = "\u{fe}\u{ed}\u{fe}\u{ed}";

pub fn configure(config: &Config) -> Outcome<Tls> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match pem(config, AUTHORITIES)? {
        Some((key, text)) => certificates(key, &text)?,
        None => rustls_native_certs::load_native_certs().certs,
    });

    #[allow(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but aws-lc takes minutes to build"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let algorithm = config
        .get("ssl.endpoint.identification.algorithm")
        .map(|value| value.trim().to_lowercase());
    let checks_name = !matches!(algorithm.as_deref(), Some("" | "none"));
    let verifier =
        Verifier { roots, checks_name, algorithms: provider.signature_verification_algorithms };

    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("ring has TLS 1.2 and 1.3").dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(verifier));

    let client = match (pem(config, CHAIN)?, pem(config, KEY)?) {
        (None, None) => builder.with_no_client_auth(),
        (Some((chain_key, chain)), Some((key, text))) => {
            let private = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
                format!(
                    "`{key}` has no unencrypted private key; `openssl pkey -in FILE -out \
                     client.key` decrypts one, and `openssl x509 -in FILE >> client.key` adds its \
                     certificate"
                )
            })?;
            (builder.with_client_auth_cert(certificates(chain_key, &chain)?, private)).map_err(
                |error| {
                    format!("`{key}` and `{chain_key}` are no usable key and certificate ({error})")
                },
            )?
        }
        (Some((key, _)), None) | (None, Some((key, _))) => {
            return Err(format!(
                "mutual TLS needs both a certificate and its key, and only `{key}` is set"
            ));
        }
    };
    Ok(Arc::new(client))
}

/// Returns the first of the keys that is set, and its PEM text.
fn pem(config: &Config, keys: [&'static str; 4]) -> Outcome<Option<(&'static str, String)>> {
    // With `probe`, librdkafka looks for the system's authorities.
    let given = keys
        .into_iter()
        .find_map(|key| Some((key, setting(config, &[key]).filter(|&value| value != "probe")?)));
    let Some((key, value)) = given else { return Ok(None) };

    let mut text = value.to_owned();
    if key.ends_with(".location") {
        // The value is not quoted before it proves to be a path, because it may be a key in the
        // wrong place. Latin-1 takes any bytes, so a binary keystore gets the advice below.
        text = FileKind::Properties
            .read(Path::new(value))
            .map_err(|error| format!("the file of `{key}` cannot be read ({error})"))?;
        if !text.contains("-----BEGIN ") {
            let path = shell_word(value);
            let command = if keys == AUTHORITIES {
                format!("keytool -list -rfc -keystore {path} > ca.pem")
            } else if text.starts_with(JKS_MAGIC) {
                format!(
                    "keytool -importkeystore -srckeystore {path} -destkeystore client.p12 \
                     -deststoretype PKCS12 && openssl pkcs12 -in client.p12 -nodes -out client.pem"
                )
            } else {
                format!("openssl pkcs12 -in {path} -nodes -out client.pem")
            };
            return Err(format!(
                "`{key}` is not a PEM file; convert JKS or PKCS12 with `{command}`, and name the \
                 result"
            ));
        }
    }

    // A value in a properties file has lost its line breaks.
    let lines = text.split("-----").map(|part| {
        if part.starts_with("BEGIN ") || part.starts_with("END ") {
            format!("\n-----{part}-----\n")
        } else {
            part.split_whitespace().collect()
        }
    });
    Ok(Some((key, lines.collect())))
}

fn certificates(key: &str, text: &str) -> Outcome<Vec<CertificateDer<'static>>> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes()).flatten().collect();
    if all.is_empty() { Err(format!("`{key}` has no certificate in PEM")) } else { Ok(all) }
}

/// Makes the checks of rustls's own verifier, which cannot leave out the host name as Kafka's
/// clients can.
#[derive(Debug)]
struct Verifier {
    roots: RootCertStore,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer,
        chain: &[CertificateDer],
        name: &ServerName,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = certificate.try_into()?;
        rustls::client::verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            chain,
            now,
            self.algorithms.all,
        )?;
        if self.checks_name {
            rustls::client::verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
