//! Sets up panic handling for the process of a server.

use faultline_cli::{Exit, complain};

/// Makes a panic in any thread end the process, because the rest of it would accept requests and
/// never respond.
pub fn end_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        complain("a bug in Faultline ended the server; please report the lines above");
        std::process::exit(Exit::Broken as i32);
    }));
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The child of this test runs it again, and panics in a task.
    #[test]
    fn a_panic_in_a_task_ends_the_process_with_code_3() {
        const CHILD: &str = "FAULTLINE_TEST_PANICS";
        if std::env::var_os(CHILD).is_some() {
            end_on_panic();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                tokio::spawn(async { panic!("a planted bug") });
                std::future::pending::<()>().await;
            });
        }
        let name = "serve::process::tests::a_panic_in_a_task_ends_the_process_with_code_3";
        let output = Command::new(std::env::current_exe().unwrap())
            .args([name, "--exact", "--nocapture"])
            .env(CHILD, "1")
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{said}");
        assert!(
            said.contains("a planted bug")
                && said.contains("error: a bug in Faultline ended the server"),
            "{said}"
        );
    }
}
