//! `reports/gallery` is not stale.

#[test]
#[cfg_attr(debug_assertions, ignore = "a sweep, which `cargo xtask test sweeps` runs")]
fn the_gallery_shows_what_the_program_does() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_xtask")).args(["gallery", "--check"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
