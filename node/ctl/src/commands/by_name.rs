//! Finds a key or a token by its name.

use std::str::FromStr;

use clap::Args;
use meridian_client::proto::admin::ListKeysRequest;
use meridian_client::proto::reason;
use meridian_client::{Client, Error};

use crate::error::{CommandError, Kind};
use crate::names::{EnvironmentName, Name, NameError, Parsed, beginning};
use crate::text::{age, now_ms};

struct Credential {
    noun: &'static str,
    listing: &'static str,
    unknown: &'static str,
}

const KEY: Credential =
    Credential { noun: "key", listing: "meridian key list", unknown: reason::UNKNOWN_KEY };
const TOKEN: Credential =
    Credential { noun: "token", listing: "meridian operator list", unknown: reason::UNKNOWN_OPERATOR };

/// A key or a token that has the wanted name.
struct Found {
    id: String,
    created_at_ms: u64,
    expires_at_ms: Option<u64>,
}

#[derive(Clone, Debug, Args)]
pub struct WhichKey {
    /// The key's id from `key list`, or its environment
    #[arg(value_name = "ID|PROJECT/ENV", value_parser = Parsed::<IdOrEnvironment>::new())]
    first: IdOrEnvironment,
    /// After an environment, the key's label
    #[arg(value_name = "LABEL")]
    name: Option<String>,
}

#[derive(Clone, Debug)]
enum IdOrEnvironment {
    Id(Name),
    Environment(EnvironmentName),
}

impl FromStr for IdOrEnvironment {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        if text.contains('/') { text.parse().map(Self::Environment) } else { text.parse().map(Self::Id) }
    }
}

/// The id of a key.
pub(super) async fn key(client: &Client, which: WhichKey) -> Result<String, CommandError> {
    let (at, label) = match (which.first, which.name.as_deref()) {
        (IdOrEnvironment::Id(id), None) if is_id(id.as_str()) => return Ok(id.to_string()),
        (IdOrEnvironment::Environment(at), Some(label)) => (at, label),
        _ => {
            return Err(CommandError::new(Kind::Usage, "this does not name a key").hint(
                "give its id from `meridian key list`, or its environment and label, as in shop/live orders",
            ));
        }
    };
    let (project, environment) = at.parts();
    let keys = client.keys_with_targets(ListKeysRequest { project, environment }).await;
    let keys = keys.map_err(|error| CommandError::from(error).hint_if_missing(&at))?;
    let keys = keys.into_iter().map(|(key, _)| key).filter(|key| key.label == label || key.id == label);
    let found = keys.map(|key| Found {
        id: key.id,
        created_at_ms: key.created_at_ms,
        expires_at_ms: key.expires_at_ms,
    });
    only(found.collect(), &KEY, label)
}

/// The id of the token with this id or name.
pub(super) async fn token(client: &Client, name: &str) -> Result<String, CommandError> {
    if is_id(name) {
        return Ok(name.to_owned());
    }
    let tokens = client.describe_operators(None).await?.into_iter().filter_map(|token| token.base);
    let tokens = tokens.filter(|token| token.name == name);
    let found = tokens.map(|it| Found {
        id: it.id,
        created_at_ms: it.created_at_ms,
        expires_at_ms: it.expires_at_ms,
    });
    only(found.collect(), &TOKEN, name)
}

fn is_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn only(mut found: Vec<Found>, credential: &Credential, name: &str) -> Result<String, CommandError> {
    let Credential { noun, listing, unknown } = *credential;
    let now_ms = now_ms();
    let is_valid = |it: &Found| it.expires_at_ms.is_none_or(|end_ms| end_ms > now_ms);
    // An earlier rotation leaves an expired namesake.
    if found.iter().any(is_valid) {
        found.retain(is_valid);
    }
    match &found[..] {
        [only] => Ok(only.id.clone()),
        [] => {
            let message = format!("no {noun} is named {:?}", beginning(name));
            let error = Error::NotFound { reason: unknown.to_owned(), message };
            Err(CommandError::from(error).hint(format!("`{listing}` shows them")))
        }
        several => {
            let described =
                several.iter().map(|it| format!("{} (created {})", it.id, age(now_ms, it.created_at_ms)));
            let ids = described.collect::<Vec<_>>().join(", ");
            Err(CommandError::local(format!("{} {noun}s are named {name:?}: {ids}", several.len()))
                .hint("repeat the command with one of these ids instead of the name"))
        }
    }
}
