//! Credentials: SDK keys, which read one environment, and operator tokens.

use crate::ids::{EnvironmentRef, KeyHash, KeyId};
use crate::quota::QuotaOverride;
use crate::row::RowKey;

mod grant;
mod operator;
mod targets;

pub use grant::{ApprovalRight, Grant, GrantError, Narrowing, Scope};
pub use operator::{Operator, OperatorNameError, Role, parse_operator_name};
pub use targets::{Targets, TargetsError};

/// A stored key. The secret is never stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SdkKey {
    pub hash: KeyHash,
    pub environment: EnvironmentRef,
    /// Visible start of the secret, for recognition.
    pub prefix: String,
    pub label: String,
    pub created_at_ms: u64,
    /// The first tick at or after this time removes the key.
    pub expires_at_ms: Option<u64>,
    /// `None` for a key that reads whole documents.
    pub targets: Option<Targets>,
    pub kind: KeyKind,
    /// It reads no release that has been replaced. From state version 7 on.
    pub no_history: bool,
    /// Keeps a job's key without history from counting as one in a web page. From state version 9 on.
    pub on_server: bool,
    /// The key from whose rotation it came, from state version 5 on.
    pub replaces: Option<KeyId>,
    /// The keys before that one in its line of rotations, newest first. From state version 7 on.
    pub earlier: Vec<KeyId>,
}

/// What the clients of a key are to a rollout. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum KeyKind {
    /// They get the version of their region, and the guards count them.
    #[default]
    Service = 0,
    /// They get a version in the canary stage, before any region does.
    Canary = 1,
    /// They end by design, so the guards do not count them.
    Job = 2,
    /// They are browsers and phones. They read no document, only the values of flags, and the guards do not count them.
    Public = 3,
}

impl KeyKind {
    pub const ALL: [Self; 4] = [Self::Service, Self::Canary, Self::Job, Self::Public];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Canary => "canary",
            Self::Job => "job",
            Self::Public => "public",
        }
    }
}

impl SdkKey {
    /// The keys from whose rotations it came, newest first. They may be revoked.
    pub fn predecessors(&self) -> impl Iterator<Item = KeyId> {
        self.replaces.into_iter().chain(self.earlier.iter().copied())
    }

    /// Whether it reads rules although it stands in a web page, so that anyone may have it.
    pub fn is_in_page(&self) -> bool {
        self.kind == KeyKind::Job && self.no_history && !self.on_server
    }

    pub fn target_names(&self) -> &[String] {
        self.targets.as_ref().map_or(&[], Targets::names)
    }

    pub(crate) fn row_key(&self) -> RowKey {
        match (self.kind, &self.targets) {
            (KeyKind::Public, _) => RowKey::PublicKey(self.hash),
            (_, Some(_)) => RowKey::BoundKey(self.hash),
            (_, None) => RowKey::Key(self.hash),
        }
    }
}

/// An expired credential. It grants no access, and an operator can reinstate it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    pub credential: ExpiredCredential,
    pub kept_until_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExpiredCredential {
    Key(SdkKey, Option<QuotaOverride>),
    Operator(Operator),
}

impl ExpiredCredential {
    pub fn hash(&self) -> KeyHash {
        match self {
            Self::Key(key, _) => key.hash,
            Self::Operator(operator) => operator.hash,
        }
    }
}

/// An invalid secret. The message never quotes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a secret has {shortest} to {MAX_SECRET_CHARACTERS} visible ASCII characters; the one given has {length} bytes{}",
    if *.visible { "" } else { ", some of them not visible" })]
pub struct SecretError {
    shortest: usize,
    length: usize,
    visible: bool,
}

/// 16 random characters cannot be guessed over a network.
const MIN_SECRET_CHARACTERS: usize = 16;
const MAX_SECRET_CHARACTERS: usize = 256;

/// The longest visible prefix: `secret-` and four more characters.
const PREFIX_CHARACTERS: usize = 11;

/// The prefix is at most a quarter of the secret. Listings also show the start of the hash, so the rest of a
/// short secret could be brute-forced offline.
const PREFIX_SHARE: usize = 4;

/// Validates a secret, and returns its hash and visible prefix.
pub fn parse_secret(secret: &str) -> Result<(KeyHash, String), SecretError> {
    parse(secret, MIN_SECRET_CHARACTERS)
}

/// Like [`parse_secret`]. A public key may be short, because it stands in every page anyway.
pub fn parse_key(secret: &str, kind: KeyKind) -> Result<(KeyHash, String), SecretError> {
    parse(secret, if kind == KeyKind::Public { 1 } else { MIN_SECRET_CHARACTERS })
}

fn parse(secret: &str, shortest: usize) -> Result<(KeyHash, String), SecretError> {
    let visible = secret.bytes().all(|b| b.is_ascii_graphic());
    if !visible || !(shortest..=MAX_SECRET_CHARACTERS).contains(&secret.len()) {
        return Err(SecretError { shortest, length: secret.len(), visible });
    }
    let visible_start = PREFIX_CHARACTERS.min(secret.len() / PREFIX_SHARE);
    Ok((KeyHash::of(secret), secret[..visible_start].to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_secret_validates_without_quoting() {
        for (good, prefix) in [
            ("secret-abcdefgh", None),
            ("secret-abcdefghi", Some("secr")),
            ("secret-abcdefghijklmnopqrstuvwx", Some("secret-")),
            ("sdk-abcdefghijklmnopqrstuvwxyzabcdef", Some("sdk-abcde")),
            ("secret-abcdefghijklmnopqrstuvwxyzabcdef", Some("secret-ab")),
        ] {
            assert_eq!(parse_secret(good).ok().map(|(_, prefix)| prefix).as_deref(), prefix, "{good}");
        }
        for bad in [
            "",
            "short",
            "has spaces in the middle",
            "nul\0nul\0nul\0nul\0nul",
            &"x".repeat(257),
            &"ä".repeat(20),
        ] {
            let error = parse_secret(bad).map(|_| ()).map_err(|e| e.to_string());
            assert!(error.as_ref().is_err_and(|e| bad.is_empty() || !e.contains(bad)), "{bad:?}: {error:?}");
        }
    }
}
