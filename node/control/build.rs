//! Embeds the console's files.

use std::error::Error;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    const ROOT: &str = "page/";
    println!("cargo::rerun-if-changed={ROOT}");
    let mut files = Vec::new();
    for folder in ["", "flags/"] {
        for entry in fs::read_dir(format!("{ROOT}{folder}"))? {
            let name = format!("{folder}{}", entry?.file_name().to_string_lossy());
            if [".html", ".css", ".js", ".svg"].iter().any(|suffix| name.ends_with(suffix)) {
                let text = fs::read_to_string(format!("{ROOT}{name}"))?;
                files.push((name, text));
            }
        }
    }
    files.sort();
    Ok(fs::write(env::var("OUT_DIR")? + "/console.rs", format!("&{files:?}"))?)
}
