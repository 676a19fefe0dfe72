//! The library as its users see it. The examples of its documentation test the usual way; these are the corners.

use std::process::Command;

use faultline_sim::{Builder, Scenario};

fn shop() -> Builder {
    Builder::new("3s").topic("orders", 1).producer("orders", 10, 50)
}

#[test]
fn an_error_shows_the_wrong_line() {
    let error = shop().fault("1s", "crush", "broker(1)", "1s").build().unwrap_err();
    let message = format!("{error:?}");
    assert!(message.contains(r#"do = "crush""#) && message.contains("`crash`"), "{message}");
    let error = shop().build().unwrap().variant("acks=2").unwrap_err();
    assert_eq!(error.to_string(), "the scenario has no variant `acks=2`; it has `acks=0`, `acks=1`, `acks=all`");
}

#[test]
#[should_panic(expected = r#"choose one with `.variant("acks=0")`"#)]
fn a_run_needs_one_variant() {
    shop().build().unwrap().run();
}

#[test]
#[should_panic(expected = "there is no metric `duplicates`; did you mean `duplicate`?")]
fn a_misspelt_metric_is_not_zero() {
    shop().build().unwrap().variant("acks=1").unwrap().run().metric("duplicates");
}

#[test]
fn a_fault_that_never_takes_effect_fails_the_check() {
    let fault = "[[fault]]\nwhen = 'isr(orders-0).size == 1'\ndo = 'crash'\ntarget = 'broker(1)'";
    let run = shop().toml(fault).build().unwrap().variant("acks=all").unwrap().run();
    assert!(run.check().unwrap_err().contains("never took effect"), "{run}");
}

#[test]
fn a_printed_variant_gives_the_same_run_with_any_seed() {
    let scenario = shop().toml("[expect]\n'acks=1' = { acked = 9 }").build().unwrap();
    let chosen = scenario.variant("acks=1").unwrap().with_seed(u64::MAX);
    let (run, again) = (chosen.run(), Scenario::parse(&chosen.to_string()).unwrap().run());
    assert_eq!(run.digest(), again.digest());
    assert_eq!(again.check(), Err("the claim is acked == 9, but the run has 10".to_owned()));
    assert_ne!(run.digest(), chosen.with_seed(1).run().digest());
}

#[test]
fn a_builder_takes_any_setting_as_toml() {
    let scenario = shop().toml("acks = 'all'").toml("[cluster.config]\n'min.insync.replicas' = 2").build().unwrap();
    assert_eq!(scenario.variants(), ["-"]);
    assert!(scenario.to_string().contains(r#""min.insync.replicas" = 2"#), "{scenario}");
}

#[test]
fn the_library_brings_nothing_of_the_command_line() {
    let tree = ["tree", "--offline", "--package", "faultline-sim", "--edges", "normal", "--prefix", "none"];
    let output = Command::new(env!("CARGO")).args(tree).output().unwrap();
    let crates = String::from_utf8(output.stdout).unwrap();
    let has = |name: &str| crates.lines().any(|line| line.starts_with(&format!("{name} ")));
    assert!(has("proptest"), "{}", String::from_utf8_lossy(&output.stderr));
    for name in ["clap", "indicatif", "mimalloc", "tracing-subscriber"] {
        assert!(!has(name), "the library depends on {name}");
    }
}

/// This file would not link if the library set an allocator.
#[global_allocator]
static ALLOCATOR: std::alloc::System = std::alloc::System;
