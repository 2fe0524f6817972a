//! A context as strategies read it.

use std::borrow::Cow;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::SystemTime;

use serde_json::Value;

use crate::Context;

pub struct User(pub(super) unleash_yggdrasil::Context);

impl User {
    /// A member counts alike at the top and in `properties`. Numbers and booleans count as their text.
    pub fn new(mut context: Context) -> Self {
        let nested = match context.remove("properties") {
            Some(Value::Object(nested)) => nested,
            _ => Context::new(),
        };
        let texts = nested.into_iter().chain(context).filter_map(|(name, value)| match value {
            Value::String(text) => Some((name, text)),
            Value::Bool(_) | Value::Number(_) => Some((name, value.to_string())),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        });
        let mut properties: HashMap<_, _> = texts.collect();
        Self(unleash_yggdrasil::Context {
            user_id: properties.remove("userId"),
            session_id: properties.remove("sessionId"),
            environment: properties.remove("environment"),
            app_name: properties.remove("appName"),
            current_time: properties.remove("currentTime"),
            remote_address: properties.remove("remoteAddress"),
            properties: Some(properties),
        })
    }

    /// Sets `remoteAddress`, unless the context has one.
    pub fn or_address(mut self, address: Option<IpAddr>) -> Self {
        self.0.remote_address = self.0.remote_address.or_else(|| Some(address?.to_canonical().to_string()));
        self
    }

    pub(super) fn get(&self, attribute: &str) -> Option<&str> {
        let context = &self.0;
        match attribute {
            "userId" => context.user_id.as_deref(),
            "sessionId" => context.session_id.as_deref(),
            "environment" => context.environment.as_deref(),
            "appName" => context.app_name.as_deref(),
            "currentTime" => context.current_time.as_deref(),
            "remoteAddress" => context.remote_address.as_deref(),
            property => context.properties.as_ref()?.get(property).map(String::as_str),
        }
    }

    /// As a constraint reads it: the node's clock stands in for a missing `currentTime`.
    pub(super) fn text(&self, attribute: &str) -> Option<Cow<'_, str>> {
        let now = || humantime::format_rfc3339_seconds(SystemTime::now()).to_string().into();
        self.get(attribute).map(Cow::from).or_else(|| (attribute == "currentTime").then(now))
    }

    /// The id that a share or a variant with this stickiness hashes.
    pub(super) fn id(&self, stickiness: &str) -> Option<&str> {
        match stickiness {
            "default" => self.get("userId").or(self.get("sessionId")),
            attribute => self.get(attribute),
        }
    }
}
