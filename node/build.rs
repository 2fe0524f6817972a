//! Embeds the commit for `meridian --version`, the level of optimisation, and the pages for `meridian help TOPIC`.

use std::error::Error;
use std::process::Command;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    // The log of HEAD changes with each commit. It is absent outside a git checkout.
    let log = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"]);
    if let Some(log) = log.filter(|log| std::path::Path::new(log).exists()) {
        println!("cargo::rerun-if-changed={log}");
    }
    let commit = git(&["log", "-1", "--format=%h of %cs"]).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=MERIDIAN_COMMIT={commit}");
    println!("cargo::rustc-env=MERIDIAN_OPT_LEVEL={}", env::var("OPT_LEVEL")?);
    // The unoptimised program has 465,000 addresses to relocate, which takes a large part of each command's time.
    // Optimised builds stay position-independent, because address randomisation needs that.
    if env::var("PROFILE")? == "debug" && env::var("TARGET")?.ends_with("-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    embed_pages()
}

/// Leaves out the indexes, which all have one name, and `docs/proof`, which the finished program produces.
fn embed_pages() -> Result<(), Box<dyn Error>> {
    let mut paths = Vec::new();
    for directory in ["", "adr/", "guide/", "operations/", "operations/alerts/", "reference/", "tasks/"] {
        // Cargo watches a directory with all that is below it, which for `docs` includes the proof.
        if !directory.is_empty() {
            println!("cargo::rerun-if-changed=../docs/{directory}");
        }
        let entries = fs::read_dir(format!("../docs/{directory}"));
        for entry in entries.map_err(|error| format!("docs/{directory}: {error}"))? {
            paths.push(format!("{directory}{}", entry?.file_name().to_string_lossy()));
        }
    }
    paths.retain(|path| path.ends_with(".md") && !path.ends_with("README.md"));
    paths.sort();
    let mut pages = String::new();
    for path in paths {
        println!("cargo::rerun-if-changed=../docs/{path}");
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", &path));
        let text =
            fs::read_to_string(format!("../docs/{path}")).map_err(|error| format!("docs/{path}: {error}"))?;
        pages += &format!("Page {{ directory: {directory:?}, name: {name:?}, text: {text:?} }},");
    }
    Ok(fs::write(env::var("OUT_DIR")? + "/pages.rs", format!("&[{pages}]"))?)
}

fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
