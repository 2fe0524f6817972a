//! The settings in which the members of a cluster should agree, as digests that give no value away.

use std::collections::HashMap;
use std::path::Path;

use meridian_proto::admin_v2::SharedSetting;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::reader::Reader;
use super::{ConfigError, Setting, Sources, source};

/// By key. A setting without a value is missing.
pub type SharedSettings = HashMap<String, SharedSetting>;

/// May differ between regions.
pub const BACKUP_URL: &str = "backup.url";

/// The `backup.url` of a node that keeps its backups beside its data.
pub fn own_backup_url(data_dir: &Path) -> String {
    format!("file://{}", data_dir.join("backups").display())
}

/// Reads a node's file without checking it, because the files that it names may exist only on the node's machine.
pub fn of_file(file: &Path) -> Result<SharedSettings, ConfigError> {
    let mut reader = Reader::new(source::merge(Sources::of_file(file))?)?;
    super::read(&mut reader, file.parent().unwrap_or(file));
    Ok(among(&reader.finish().0, file))
}

pub(super) fn among(settings: &[Setting], file: &Path) -> SharedSettings {
    let data_dir = settings.iter().find(|it| it.key == "data_dir").and_then(|it| it.value.as_str());
    let own_backups = data_dir.map(|path| Value::from(own_backup_url(Path::new(path))));
    let file = file.display().to_string();
    let describe = |Setting { key, value, origin }: &Setting| {
        let mut setting = SharedSetting::default();
        // Nodes on one machine have different data directories.
        setting.digest = digest(if own_backups.as_ref() == Some(value) { &Value::Null } else { value });
        setting.is_outside_file = origin.as_ref().is_some_and(|origin| *origin != file);
        (key.clone(), setting)
    };
    settings.iter().filter(|setting| is_shared(&setting.key)).map(describe).collect()
}

fn is_shared(key: &str) -> bool {
    matches!(
        key.split('.').collect::<Vec<_>>()[..],
        ["auth", "operator_token_sha256" | "hide_names"]
            | ["join", "token_sha256"]
            | ["tls", "client_certificates"]
            | ["backup", _]
            | ["raft", "heartbeat_interval_ms" | "election_timeout_max_ms"]
            | ["network", "grpc" | "peer" | "http" | "admin", "allow" | "deny"]
    )
}

/// The order of a list does not count.
fn digest(value: &Value) -> u64 {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let mut items: Vec<_> = items.iter().map(Value::to_string).collect();
    items.sort();
    let hash = Sha256::digest(items.join("\n"));
    u64::from_be_bytes(*hash.first_chunk().expect("a SHA-256 has 32 bytes"))
}
