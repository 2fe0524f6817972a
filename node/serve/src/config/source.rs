//! Merges the sources of a configuration. Each value keeps its origin.

use std::fs::File;
use std::path::{Path, PathBuf};

use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider, util};
use meridian_proto::text;

use super::error::ConfigError;
use super::schema::{self, SettingSchema};

#[derive(Clone, Debug)]
pub struct Sources {
    /// TOML or JSON.
    pub file: PathBuf,
    /// Only `MERIDIAN_*` and systemd's `CREDENTIALS_DIRECTORY` are used.
    pub environment: Vec<(String, String)>,
    /// Key and value of each `--set`.
    pub flags: Vec<(String, String)>,
}

impl Sources {
    pub fn of_file(file: impl Into<PathBuf>) -> Self {
        Self { file: file.into(), environment: Vec::new(), flags: Vec::new() }
    }

    /// Adds the environment of this process, without variables that are not Unicode.
    pub fn of_process(file: PathBuf, flags: Vec<(String, String)>) -> Self {
        let unicode = |(key, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((key.into_string().ok()?, value.into_string().ok()?))
        };
        Self { file, environment: std::env::vars_os().filter_map(unicode).collect(), flags }
    }
}

pub(super) const PREFIX: &str = "MERIDIAN_";

/// The old and the current name of each renamed setting. Both are accepted.
const RENAMED: [(&str, &str); 3] = [
    ("limits.remembered", "limits.tracked_keys"),
    ("limits.floor_bytes_per_s", "limits.min_bytes_per_s"),
    ("limits.delivery_waiting", "limits.delivery_queue"),
];

pub(super) fn old_name(key: &str) -> Option<&'static str> {
    RENAMED.iter().find(|(_, current)| *current == key).map(|(old, _)| *old)
}

/// Variables of the operator commands and of the command line itself.
const COMMAND_VARIABLES: [&str; 14] = [
    "ATTEMPT_TIMEOUT",
    "CA",
    "CLIENT_CERTIFICATE",
    "CLIENT_KEY",
    "CONFIG",
    "CONTEXT",
    "DEADLINE",
    "ENDPOINTS",
    "JWT",
    "OUTPUT",
    "REQUIRE_TLS",
    "SDK_KEY",
    "SERVER_NAME",
    "TOKEN",
];

/// Bounds the read in case the path names a device or a log.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The variable and file name of a systemd credential with more settings. It keeps secrets out of files that
/// the node's user can read.
const CREDENTIALS: (&str, &str) = ("CREDENTIALS_DIRECTORY", "meridian.toml");

/// Later sources override earlier ones: file, credential, environment, flags.
pub(super) fn merge(sources: Sources) -> Result<Figment, ConfigError> {
    let mut figment = Figment::from(read_file(&sources.file)?);
    let credentials = sources.environment.iter().find(|(variable, _)| variable == CREDENTIALS.0);
    let credentials = credentials.map(|(_, directory)| Path::new(directory).join(CREDENTIALS.1));
    if let Some(file) = credentials.filter(|file| file.exists()) {
        figment = figment.merge(read_file(&file)?);
    }
    for (variable, value) in sources.environment {
        let Some(key) = key_of(&variable) else { continue };
        // Compose sets `${X:-}` to nothing. For a list, that has always meant an empty list.
        if value.is_empty() && !is_list(&key) {
            continue;
        }
        figment = figment.merge(Layer::text(variable.clone(), &key, &value)?);
    }
    for (key, value) in sources.flags {
        figment = figment.merge(Layer::text(format!("--set {key}"), &key, &value)?);
    }
    Ok(figment)
}

/// Removes the variables that name none of these settings. Returns the names of those that have a value.
pub(super) fn remove_unknown_variables(sources: &mut Sources, settings: &[SettingSchema]) -> Vec<String> {
    let is_known = |key: &str| settings.iter().any(|it| it.key == key || old_name(&it.key) == Some(key));
    let unknown =
        sources.environment.extract_if(.., |(name, _)| key_of(name).is_some_and(|key| !is_known(&key)));
    unknown.filter(|(_, value)| !value.is_empty()).map(|(name, _)| name).collect()
}

/// The key that a variable sets, such as `listen.grpc`. `None` if the variable has another purpose.
fn key_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(PREFIX).filter(|name| is_configuration(name))?;
    Some(name.to_ascii_lowercase().replace("__", "."))
}

fn is_list(key: &str) -> bool {
    let mut settings = schema::of_nodes().into_iter().chain(schema::of_edges());
    settings.any(|setting| setting.key == key && setting.takes.kind == "list")
}

/// Ignores the variables that Kubernetes sets for a service named `meridian`, such as `MERIDIAN_SERVICE_HOST`
/// and `MERIDIAN_PEER_PORT_7401_TCP`. No key may contain these words.
fn is_configuration(name: &str) -> bool {
    !name.is_empty()
        && !COMMAND_VARIABLES.contains(&name)
        && !name.split('_').any(|word| matches!(word, "SERVICE" | "PORT"))
}

fn read_file(path: &Path) -> Result<Layer, ConfigError> {
    let shown = path.display();
    let read = File::open(path).and_then(|file| text::read(file, MAX_FILE_BYTES));
    let text = read.map_err(|error| ConfigError::source(&shown, format!("cannot be read: {error}")))?;
    let parsed = if is_json(path, &text) { parse_json(&text) } else { parse_toml(&text) };
    let settings = parsed.map_err(|problem| ConfigError::source(&shown, problem))?;
    Layer::new(Metadata::from(shown.to_string(), path), settings)
}

fn is_json(path: &Path, text: &str) -> bool {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("json") => true,
        Some("toml") => false,
        _ => text.trim_start().starts_with('{'),
    }
}

fn parse_json(text: &str) -> Result<Dict, String> {
    serde_json::from_str(text).map_err(|error| format!("is not a JSON object: {error}"))
}

fn parse_toml(text: &str) -> Result<Dict, String> {
    toml::from_str(text).map_err(|error: toml::de::Error| {
        let line = error.span().map_or(1, |span| text[..span.start.min(text.len())].lines().count().max(1));
        format!("is not TOML: line {line}: {}", error.message().replace('\n', ", "))
    })
}

/// The settings of one source.
struct Layer {
    metadata: Metadata,
    settings: Dict,
}

impl Layer {
    /// Translates old names before the layers are merged, so that precedence holds across both names.
    fn new(metadata: Metadata, mut settings: Dict) -> Result<Self, ConfigError> {
        for (old, current) in RENAMED {
            let [(table, from), (_, to)] = [old, current].map(|key| key.split_once('.').unwrap_or_default());
            if let Some(Value::Dict(_, fields)) = settings.get_mut(table)
                && let Some(value) = fields.remove(from)
                && fields.insert(to.to_owned(), value).is_some()
            {
                let problem = format!("sets both {current} and its old name {old}: keep one of them");
                return Err(ConfigError::source(metadata.name, problem));
            }
        }
        Ok(Self { metadata, settings })
    }

    /// One untyped setting. The reader recognizes it by the missing [`figment::Source`].
    fn text(origin: String, key: &str, text: &str) -> Result<Self, ConfigError> {
        if key.split('.').any(str::is_empty) {
            return Err(ConfigError::source(&origin, "names no setting: write a key such as listen.grpc"));
        }
        // Founders are a list of tables: `[{node_id=1,region="us-east",…}]`.
        let value = if key == "founders" {
            text.parse().unwrap_or_else(|never: std::convert::Infallible| match never {})
        } else {
            Value::from(text)
        };
        let settings = util::nest(key, value).into_dict().unwrap_or_default();
        Self::new(Metadata::named(origin), settings)
    }
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        self.metadata.clone()
    }

    fn data(&self) -> figment::Result<Map<Profile, Dict>> {
        Ok(Profile::Default.collect(self.settings.clone()))
    }
}
