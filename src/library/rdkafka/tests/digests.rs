//! Runs the shipped scenarios on our own loop and on madsim's runtime. madsim replaces the host's clock and entropy, so
//! a different digest shows that a run depends on them. `FAULTLINE_LONG` takes all runs instead of a sample.

#![cfg(madsim)]

use std::path::Path;
use std::sync::Mutex;

use faultline_runner::pool::{self, lock};
use faultline_runner::run::{run_on_madsim, run_one};

#[test]
fn a_run_is_the_same_on_madsim() {
    let files =
        faultline_scenario::find_files(&[Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../scenarios")]).unwrap();
    let scenarios: Vec<_> = files.iter().map(|file| faultline_scenario::load(file).unwrap()).collect();
    let runs =
        scenarios.iter().flat_map(|scenario| (0..scenario.variants.len()).map(move |variant| (scenario, variant)));
    let runs = Mutex::new(runs.step_by(if std::env::var_os("FAULTLINE_LONG").is_some() { 1 } else { 100 }));
    let results = Mutex::new(Vec::new());
    pool::for_each(
        pool::cores(),
        || lock(&runs).next(),
        |(scenario, variant)| {
            let [own, madsim] = [run_one, run_on_madsim].map(|run| run(scenario, variant, scenario.seed));
            // A run that panics has no digest.
            let is_same = own.digest != 0 && (own.digest, &own.history) == (madsim.digest, &madsim.history);
            lock(&results).push((!is_same).then(|| format!("{}, variant {variant}", scenario.name)));
        },
    );
    let results = results.into_inner().unwrap();
    println!("compared {} runs", results.len());
    assert!(results.len() > 5);
    assert_eq!(results.into_iter().flatten().collect::<Vec<String>>(), Vec::<String>::new());
}
