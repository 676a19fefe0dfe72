//! A server for tests, which runs in the test's own process.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread::JoinHandle;

use anyhow::{Context as _, anyhow, bail};
use faultline_scenario::ScenarioError;
use tokio::sync::oneshot;

use super::{Ending, Options, Settings, complain, serve};

/// A Kafka cluster that runs in this process, on free ports of 127.0.0.1 and in a temporary
/// directory.
///
/// Dropping it stops the nodes and deletes the directory. It then panics if a fault has never
/// fired, so that the test fails.
#[derive(Debug)]
pub struct Server {
    addresses: String,
    data_dir: PathBuf,
    /// The server stops when this sender is dropped.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<anyhow::Result<Vec<String>>>>,
}

impl Server {
    /// Starts a cluster, and waits up to 10 s until all its brokers are ready.
    ///
    /// # Errors
    /// An option is invalid, the file of faults has mistakes, or a node does not start.
    pub fn start(options: Options) -> anyhow::Result<Server> {
        let settings = Settings::temporary(options)?;
        let data_dir = settings.data_dir.clone();
        let (ready, addresses) = mpsc::channel();
        let (stop, mut stopped) = oneshot::channel();

        let run = move || {
            let started =
                |addresses: &str| ready.send(addresses.to_owned()).expect("`start` waits for them");
            let stop = async || {
                // Nothing is ever sent.
                let _ = (&mut stopped).await;
                Ok(())
            };
            Ok(match serve(&settings, started, stop)? {
                Ending::Stopped { unfired, .. } => unfired,
                Ending::Aborted { reason } => {
                    complain(&reason);
                    Vec::new()
                }
            })
        };
        let thread = std::thread::Builder::new().spawn(run).context("no thread for the server")?;

        if let Ok(addresses) = addresses.recv() {
            return Ok(Server { addresses, data_dir, stop: Some(stop), thread: Some(thread) });
        }

        let Ok(Err(error)) = thread.join() else { bail!("the brokers do not start") };
        Err(error
            .downcast::<ScenarioError>()
            .map_or_else(|other| other, |file| anyhow!(file.render(false, 100))))
    }

    /// The value for `bootstrap.servers`, such as `127.0.0.1:40513`. Commas separate the addresses
    /// of several brokers.
    pub fn addresses(&self) -> &str {
        &self.addresses
    }

    /// The directory with the logs. `faultline node crash broker-2 --data-dir DIR` reaches this
    /// server through it.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.stop.take());
        // The failure of a node was already reported on stderr.
        if let Some(Ok(Ok(unfired))) = self.thread.take().map(JoinHandle::join) {
            assert!(unfired.is_empty() || std::thread::panicking(), "{}", unfired.join("\n"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_options_are_errors() {
        let config = |key: &str, value: &str| Options {
            config: vec![(key.into(), value.into())],
            ..Options::default()
        };
        for (options, expected) in [
            (Options { brokers: Some(0), ..Options::default() }, "brokers must be from 1 to 64"),
            (
                Options { controllers: Some(6), ..Options::default() },
                "controllers must be from 1 to 5",
            ),
            (
                Options {
                    brokers: Some(1),
                    controllers: Some(3),
                    combined: true,
                    ..Options::default()
                },
                "needs a broker",
            ),
            (Options { racks: vec![String::new()], ..Options::default() }, "a rack needs a name"),
            (
                Options { faults: Some("missing.toml".into()), ..Options::default() },
                "missing.toml cannot be read",
            ),
            (config("num.partitions", "many"), "num.partitions"),
            (config("queued.max.request.bytes", "1"), "must be at least socket.request.max.bytes"),
        ] {
            let error = format!("{:#}", Server::start(options).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
