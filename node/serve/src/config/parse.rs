//! Parses and displays each type of setting.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use figment::value::Value;
use meridian_model::credential::parse_secret;
use meridian_model::{KeyHash, Name};
use meridian_replication::Profile;
use tracing_subscriber::EnvFilter;

use super::address::Address;
use super::schema::AllowedValues;
use super::{LogFormat, Role, Secret};

#[derive(Clone, Copy)]
pub(super) struct Raw<'a> {
    pub(super) value: &'a Value,
    /// The source is untyped: an environment variable or a flag.
    pub(super) is_text: bool,
}

impl<'a> Raw<'a> {
    pub(super) fn text(self) -> Result<&'a str, String> {
        self.value.as_str().ok_or_else(|| format!("is {}, not a text", kind(self.value)))
    }
}

pub(super) trait Parse: Sized {
    /// False if an invalid value could be a misplaced secret.
    const MAY_BE_SHOWN: bool = true;

    fn takes() -> AllowedValues {
        AllowedValues::of("text")
    }

    /// The error follows the key in a sentence, and includes the remedy.
    fn parse(raw: Raw<'_>) -> Result<Self, String>;

    fn show(&self) -> serde_json::Value;
}

/// A setting that takes one of a few words.
pub(super) trait Word: Copy + PartialEq + 'static {
    const WORDS: &'static [(&'static str, Self)];
    /// The error for any other word.
    const PROBLEM: &'static str;
}

impl<T: Word> Parse for T {
    fn takes() -> AllowedValues {
        AllowedValues { among: T::WORDS.iter().map(|(word, _)| *word).collect(), ..AllowedValues::of("text") }
    }

    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let text = raw.text()?;
        let known = T::WORDS.iter().find(|(word, _)| *word == text);
        known.map(|(_, value)| *value).ok_or_else(|| T::PROBLEM.to_owned())
    }

    fn show(&self) -> serde_json::Value {
        T::WORDS.iter().find(|(_, value)| value == self).map(|(word, _)| *word).into()
    }
}

/// An item of a list setting: an array in a file, comma-separated in a variable or flag.
pub(super) trait ListItem: Sized + fmt::Display {
    const PLURAL: &str;
    const MAY_BE_SHOWN: bool = true;

    fn parse(text: &str) -> Result<Self, String>;

    fn check_count(_count: usize) -> Result<(), String> {
        Ok(())
    }
}

impl<T: ListItem> Parse for Vec<T> {
    const MAY_BE_SHOWN: bool = T::MAY_BE_SHOWN;

    fn takes() -> AllowedValues {
        AllowedValues::of("list")
    }

    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let texts: Vec<&str> = match raw.value {
            Value::Array(_, items) => items.iter().map(|item| item.as_str().unwrap_or_default()).collect(),
            Value::String(_, text) if raw.is_text => {
                text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
            }
            _ => return Err(format!("is not a list of {}", T::PLURAL)),
        };
        T::check_count(texts.len())?;
        texts.into_iter().map(T::parse).collect()
    }

    fn show(&self) -> serde_json::Value {
        self.iter().map(T::to_string).collect()
    }
}

impl Parse for Secret {
    const MAY_BE_SHOWN: bool = false;

    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        parse_token(raw.text()?)
    }

    fn show(&self) -> serde_json::Value {
        "(hidden)".into()
    }
}

pub(super) fn parse_token(text: &str) -> Result<Secret, String> {
    parse_secret(text).map(|_| text.into()).map_err(|error| format!("is not a token: {error}"))
}

impl Parse for Name {
    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        raw.text()?.parse().map_err(|error: meridian_model::ids::NameError| error.to_string())
    }

    fn show(&self) -> serde_json::Value {
        self.as_str().into()
    }
}

impl Parse for u64 {
    fn takes() -> AllowedValues {
        AllowedValues::of("number")
    }

    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let number = match raw.value {
            Value::String(_, text) if raw.is_text => text.parse().ok(),
            Value::Num(_, number) => {
                let signed = number.to_i128().and_then(|number| number.try_into().ok());
                signed.or_else(|| number.to_u128()?.try_into().ok())
            }
            _ => None,
        };
        number.ok_or_else(|| "is not a whole number of 0 or more".to_owned())
    }

    fn show(&self) -> serde_json::Value {
        (*self).into()
    }
}

impl Parse for bool {
    fn takes() -> AllowedValues {
        AllowedValues::of("truth")
    }

    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let truth = match raw.value {
            Value::String(_, text) if raw.is_text => text.parse().ok(),
            other => other.to_bool(),
        };
        truth.ok_or_else(|| "is neither true nor false".to_owned())
    }

    fn show(&self) -> serde_json::Value {
        (*self).into()
    }
}

impl Parse for String {
    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        raw.text().map(str::to_owned)
    }

    fn show(&self) -> serde_json::Value {
        self.as_str().into()
    }
}

impl Parse for PathBuf {
    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        raw.text().map(Self::from)
    }

    fn show(&self) -> serde_json::Value {
        self.display().to_string().into()
    }
}

impl Parse for SocketAddr {
    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        raw.text()?.parse().map_err(|_| {
            "is not ip:port: a listener takes an IP address, a colon and a port, such as 127.0.0.1:7400"
                .to_owned()
        })
    }

    fn show(&self) -> serde_json::Value {
        self.to_string().into()
    }
}

impl Parse for Address {
    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let address: Self =
            raw.text()?.parse().map_err(|error: super::address::AddressError| error.to_string())?;
        if address.is_unspecified() {
            return Err("cannot be dialled by others: write the address they reach this node at".to_owned());
        }
        Ok(address)
    }

    fn show(&self) -> serde_json::Value {
        self.to_string().into()
    }
}

impl ListItem for Address {
    const PLURAL: &str = "host:port";

    fn parse(text: &str) -> Result<Self, String> {
        text.parse().ok().filter(|address: &Self| !address.is_unspecified()).ok_or_else(|| {
            format!("holds {text:?}: write host:port of the peer listener of members that others can dial")
        })
    }
}

impl Word for Role {
    const WORDS: &'static [(&'static str, Self)] = &[("voter", Self::Voter), ("learner", Self::Learner)];
    const PROBLEM: &'static str = "is not a role: write voter or learner";
}

impl Word for LogFormat {
    const WORDS: &'static [(&'static str, Self)] = &[("text", Self::Text), ("json", Self::Json)];
    const PROBLEM: &'static str = "is not a log format: write text or json";
}

impl Word for Profile {
    const WORDS: &'static [(&'static str, Self)] = &[
        (Self::Lan.name(), Self::Lan),
        (Self::Default.name(), Self::Default),
        (Self::Wan.name(), Self::Wan),
        (Self::Global.name(), Self::Global),
    ];
    const PROBLEM: &'static str =
        "is not a profile: write lan, default, wan or global, by how far apart the voters are";
}

/// A tracing filter that is known to parse.
pub(super) struct Filter(pub(super) String);

impl Parse for Filter {
    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let text = raw.text()?;
        match EnvFilter::try_new(text) {
            Ok(_) => Ok(Self(text.to_owned())),
            Err(error) => Err(format!(
                "is not a log filter ({error}): write a level such as info, or info,meridian=debug"
            )),
        }
    }

    fn show(&self) -> serde_json::Value {
        self.0.as_str().into()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TokenHash(pub(super) [u8; 32]);

impl ListItem for TokenHash {
    const PLURAL: &str = "SHA-256 hashes";
    const MAY_BE_SHOWN: bool = false;

    fn parse(text: &str) -> Result<Self, String> {
        let mut hash = [0; 32];
        hex::decode_to_slice(text.trim(), &mut hash).map_err(|_| {
            "holds something that is not a SHA-256: write the 64 hex digits that `meridian token` prints, never the token \
             itself (the value is not shown, it may be a secret)"
                .to_owned()
        })?;
        if hash == KeyHash::of("").0 {
            return Err("holds the hash of an empty token, which would authorize every client".to_owned());
        }
        Ok(Self(hash))
    }
}

impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Shortens a value to one line for an error message.
pub(super) fn show(value: &Value) -> String {
    const MAX_CHARACTERS: usize = 80;
    let text = match value {
        Value::String(_, text) => format!("{text:?}"),
        other => serde_json::to_string(other).unwrap_or_else(|_| kind(other).to_owned()),
    };
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::String(..) | Value::Char(..) => "a text",
        Value::Bool(..) => "a boolean",
        Value::Num(..) => "a number",
        Value::Empty(..) => "empty",
        Value::Dict(..) => "a table",
        Value::Array(..) => "a list",
    }
}
