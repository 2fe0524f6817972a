//! The claims of an identity token.

use meridian_api::provider::cut;
use meridian_model::bounds::MAX_OPERATOR_NAME_CHARACTERS;
use meridian_model::credential::parse_operator_name;
use serde::Deserialize;
use serde_json::{Map, Value};

/// They describe the token, and not its holder.
pub(super) const OF_THE_TOKEN: [&str; 12] =
    ["iss", "aud", "azp", "exp", "iat", "nbf", "jti", "nonce", "at_hash", "s_hash", "auth_time", "sid"];

/// The claims that can name an operator, best first.
const NAMES: [&str; 3] = ["email", "preferred_username", "name"];

/// A refusal travels in a gRPC header of at most 8 KiB, where a byte may take three.
const MAX_SHOWN_BYTES: usize = 2_000;

/// Leaves space for other claims beside a long list of groups.
const MAX_SHOWN_VALUE_BYTES: usize = 500;

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Claims(Map<String, Value>);

impl Claims {
    pub(crate) fn text(&self, claim: &str) -> Option<&str> {
        self.get(claim)?.as_str()
    }

    pub(super) fn number(&self, claim: &str) -> Option<f64> {
        self.get(claim)?.as_f64()
    }

    /// The value of a claim as text, or the elements of a list.
    pub(super) fn values(&self, claim: &str) -> Vec<String> {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        };
        match self.get(claim) {
            Some(Value::Array(values)) => values.iter().filter_map(text).collect(),
            value => Vec::from_iter(value.and_then(text)),
        }
    }

    /// The operator's name in the history and the audit log.
    pub(crate) fn name(&self) -> String {
        let name = |claim: &&str| {
            let start: String = self.text(claim)?.chars().take(MAX_OPERATOR_NAME_CHARACTERS).collect();
            parse_operator_name(start.trim()).ok()
        };
        NAMES.iter().chain(&["sub"]).find_map(name).unwrap_or_else(|| "unnamed".to_owned())
    }

    pub(super) fn has_name(&self) -> bool {
        NAMES.iter().any(|claim| self.has(claim))
    }

    pub(super) fn has(&self, claim: &str) -> bool {
        self.get(claim).is_some()
    }

    /// Adds the claims that the token lacks. `email_verified` comes from where the address does, because it vouches for
    /// no other one.
    pub(super) fn complete(&mut self, Self(mut user_info): Self) {
        match self.0.get("email") {
            None => drop(self.0.remove("email_verified")),
            email if email != user_info.get("email") => drop(user_info.remove("email_verified")),
            Some(_) => {}
        }
        for (claim, value) in user_info {
            self.0.entry(claim).or_insert(value);
        }
    }

    /// One claim as JSON, for a message.
    pub(super) fn shown(&self, claim: &str) -> String {
        cut(self.0.get(claim).unwrap_or(&Value::Null).to_string(), MAX_SHOWN_VALUE_BYTES)
    }

    /// All claims about the holder, for a message.
    pub(super) fn all_shown(&self) -> String {
        let claims = self.0.keys().filter(|claim| !OF_THE_TOKEN.contains(&claim.as_str()));
        let shown: Vec<_> =
            claims.map(|claim| format!("{}={}", claim.escape_debug(), self.shown(claim))).collect();
        cut(shown.join(", "), MAX_SHOWN_BYTES)
    }

    /// A dot leads into an object, unless a claim has the whole name.
    fn get(&self, claim: &str) -> Option<&Value> {
        // At many issuers a person may enter any address.
        if claim == "email" && self.values("email_verified") == ["false"] {
            return None;
        }
        self.0.get(claim).or_else(|| {
            let mut path = claim.split('.');
            let first = self.0.get(path.next()?)?;
            path.try_fold(first, |object, name| object.get(name))
        })
    }
}
