//! Embeds the console's files.

use std::error::Error;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    const ROOT: &str = "page/";
    println!("cargo::rerun-if-changed={ROOT}");
    let mut files = Vec::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(format!("{ROOT}{folder}"))? {
            let entry = entry?;
            let name = format!("{folder}{}", entry.file_name().to_string_lossy());
            if entry.file_type()?.is_dir() {
                folders.push(format!("{name}/"));
            } else if [".html", ".css", ".js", ".svg"].iter().any(|suffix| name.ends_with(suffix)) {
                files.push((name, fs::read_to_string(entry.path())?));
            }
        }
    }
    files.sort();
    Ok(fs::write(env::var("OUT_DIR")? + "/console.rs", format!("&{files:?}"))?)
}
