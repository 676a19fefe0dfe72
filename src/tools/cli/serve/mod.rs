//! The signals and the output of `faultline serve` and `faultline node`. The server is in
//! `faultline-serve`.

mod process;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::mpsc;

use faultline_cli::tools::serve::{NodeArgs, ServeArgs};
use faultline_cli::{Exit, complain, print, stop_signal};
use faultline_serve::control::{self, NodeName};
use faultline_serve::{Ending, Options, Settings};
use futures_util::future::{Either, select};
use tokio::sync::oneshot;
use tracing::level_filters::LevelFilter;

fn settings(args: ServeArgs) -> anyhow::Result<Settings> {
    let ServeArgs {
        brokers,
        controllers,
        combined,
        log_dirs,
        racks,
        config,
        faults,
        tls,
        logins,
        ..
    } = args;
    let ServeArgs { listen, advertise, controller_listen, data_dir, page, temporary, .. } = args;
    let racks = racks.iter().map(|rack| rack.trim().to_owned()).collect();
    let options =
        Options { brokers, controllers, combined, log_dirs, racks, config, faults, tls, logins };

    if temporary {
        Ok(Settings { listen, advertise, controller_listen, page, ..Settings::temporary(options)? })
    } else {
        let page = page.or(Some(0));
        Ok(Settings {
            options,
            listen,
            advertise,
            controller_listen,
            data_dir,
            page,
            temporary: None,
        })
    }
}

/// Runs a server until Ctrl-C or SIGTERM.
pub fn serve(args: &ServeArgs) -> anyhow::Result<Exit> {
    args.logging.start(LevelFilter::WARN)?;
    process::end_on_panic();

    let settings = settings(args.clone())?;
    let ending = if settings.temporary.is_some() {
        let (ready, is_ready) = mpsc::channel();
        let mut input = serve_input(settings.data_dir.clone(), is_ready);
        let started = |addresses: &str| {
            // If nobody reads the addresses, standard input closes soon.
            let _ = print(&format!("{addresses}\n"));
            let _ = ready.send(());
        };
        faultline_serve::serve(&settings, started, async || {
            match select(pin!(stop_signal()), &mut input).await {
                Either::Left((signal, _)) => signal,
                Either::Right(_) => Ok(()),
            }
        })
    } else {
        let started =
            |_: &str| eprintln!("data in {}; stop with Ctrl-C", settings.data_dir.display());
        faultline_serve::serve(&settings, started, stop_signal)
    };
    report(ending?)
}

pub fn node(args: &NodeArgs) -> anyhow::Result<Exit> {
    let request = args.request.as_deref().unwrap_or("all");
    let count = args.count.map_or("all".into(), |count| count.to_string());
    let action = match &args.error {
        Some(error) => format!("{} {error} {request} {count}", args.action),
        None => args.action.clone(),
    };
    action.parse::<control::NodeAction>()?;
    let node: NodeName = args.node.parse()?;

    match control::request(&args.data_dir, &format!("{action} {node}")) {
        Ok(Ok(done)) => {
            print(&format!("{done}\n"))?;
            Ok(Exit::AsExpected)
        }
        Ok(Err(reason)) => {
            complain(&reason);
            Ok(Exit::Unexpected)
        }
        Err(error) => {
            complain(&format!("{}: no server responds there: {error}", args.data_dir.display()));
            Ok(Exit::Broken)
        }
    }
}

fn report(ending: Ending) -> anyhow::Result<Exit> {
    match ending {
        Ending::Stopped { summary, unfired } => {
            print(&summary)?;
            for fault in &unfired {
                complain(fault);
            }
            Ok(if unfired.is_empty() { Exit::AsExpected } else { Exit::Unexpected })
        }
        Ending::Aborted { reason } => {
            complain(&reason);
            Ok(Exit::Broken)
        }
    }
}

/// Passes each line of standard input to the server once it is ready, and prints the response. The
/// result resolves at the end of the input, even while a request waits.
fn serve_input(data_dir: PathBuf, is_ready: mpsc::Receiver<()>) -> oneshot::Receiver<()> {
    let (closed, input) = oneshot::channel();
    let (sender, lines) = mpsc::channel::<String>();
    std::thread::spawn(move || {
        // An error also ends the input.
        let _ =
            std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line));
        drop(closed);
    });

    std::thread::spawn(move || {
        if is_ready.recv().is_err() {
            return;
        }
        for line in &lines {
            let response = match control::request(&data_dir, &line) {
                Ok(Ok(done)) => format!("ok {done}\n"),
                Ok(Err(reason)) => format!("error {reason}\n"),
                Err(error) => format!("error {error}\n"),
            };
            let _ = print(&response);
        }
    });
    input
}

#[cfg(test)]
mod tests {
    use faultline_cli::tools::serve::NODE_ACTIONS;

    use super::*;

    #[test]
    fn the_help_describes_every_action_of_the_server() {
        assert_eq!(NODE_ACTIONS.map(|(name, _)| name), control::ACTIONS.map(|(_, name)| name));
    }
}
