//! What `cargo run` starts: builds `meridian` in the same profile, and becomes that program.
//!
//! The tests need features of libraries that production must not have, such as tokio's paused clock. Cargo cannot
//! choose features by profile, so `cargo test` would compile all crates above tokio again. This program makes that
//! choice: the unoptimised build gets the features of the tests, and no other build does.
//!
//! Only the profile and the target directory carry over. For other options of cargo, use `cargo run -p meridian`.

#![allow(clippy::print_stderr, reason = "it has no log")]

use std::env;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    build_and_run().unwrap_or_else(|error| {
        eprintln!("error: cannot start meridian: {error}: use `cargo run -p meridian`");
        ExitCode::FAILURE
    })
}

/// Returns only if the program does not start.
fn build_and_run() -> io::Result<ExitCode> {
    // This is TARGET_DIR/PROFILE/meridian.
    let program = env::current_exe()?.with_file_name("meridian");
    let profile_dir = program.parent().ok_or(io::ErrorKind::NotFound)?;
    let profile = profile_dir.file_name().ok_or(io::ErrorKind::NotFound)?;
    let target_dir = profile_dir.parent().ok_or(io::ErrorKind::NotFound)?;

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--bin", "meridian", "--manifest-path", env!("CARGO_MANIFEST_PATH")]);
    cargo.arg("--target-dir").arg(target_dir);
    if profile == "debug" {
        cargo.args(["--workspace", "--example", "test_features"]);
    } else {
        cargo.args(["--package", "meridian", "--profile"]).arg(profile);
    }
    if !cargo.status()?.success() {
        return Ok(ExitCode::FAILURE);
    }
    Err(Command::new(program).args(env::args_os().skip(1)).exec())
}
