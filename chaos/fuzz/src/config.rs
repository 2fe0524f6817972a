//! Configuration files and command-line values.

use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use meridian::commands::dev::Regions;
use meridian::commands::{cert, init};
use meridian_client::Endpoint;
use meridian_serve::config::{self, Config, Sources};
use tempfile::TempDir;

/// Loads the input as a configuration file.
pub fn file(input: &[u8]) {
    with_file(input, |file| load(file, Vec::new()));
}

/// Overrides one key of a valid configuration. The first line is the key, and the rest is the value.
pub fn value(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    let Some((key, value)) = text.split_once('\n') else { return };
    with_file(GOOD.as_bytes(), |file| load(file, vec![(key.to_owned(), value.to_owned())]));
}

/// Values with their own syntax must round-trip through `Display`.
pub fn operator_words(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    if let Ok(endpoint) = text.parse::<Endpoint>() {
        assert_eq!(endpoint.to_string().parse::<Endpoint>().as_ref(), Ok(&endpoint));
    }
    if let Ok(regions) = text.parse::<Regions>() {
        assert_eq!(regions.to_string().parse::<Regions>().ok(), Some(regions));
    }
    if let Ok(name) = text.parse::<meridian_model::Name>() {
        assert_eq!(name.to_string(), text);
    }
    let _ = text.parse::<cert::Node>();
    let _ = text.parse::<init::Site>();
}

/// A cluster of three without TLS.
const GOOD: &str = include_str!("../seeds/config_file/founder.toml");

fn load(file: PathBuf, flags: Vec<(String, String)>) {
    match config::load(Sources { file, environment: Vec::new(), flags }) {
        Ok(loaded) => {
            let peer: IpAddr = [10, 0, 0, 1].into();
            loaded.config.network.grpc.admits(peer);
            let _ = loaded.config.replication();
            config::explain(&Ok(loaded), true);
        }
        Err(invalid) => {
            assert!(!invalid.problems.is_empty(), "it was refused without a reason");
            config::explain::<Config>(&Err(invalid), true);
        }
    }
}

fn with_file(text: &[u8], then: impl FnOnce(PathBuf)) {
    thread_local! {
        static DIRECTORY: TempDir = TempDir::new().expect("there is room for a small file");
    }
    DIRECTORY.with(|directory| {
        let path = directory.path().join("node");
        fs::write(&path, text).expect("a small file can be written");
        then(path);
    });
}
