//! Evaluates Unleash's features with Yggdrasil, the engine of Unleash's own proxy and of its Python SDK.
//!
//! A strategy that only the application knows passes no user, and neither does `applicationHostname`.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use serde::Serialize;
use serde_json::Value;
use unleash_yggdrasil::{ClientFeatures, EngineState, ExtendedVariantDef};

use crate::{BuildError, Context, MAX_QUICK_RULE_BYTES, Weight, guarded};

mod bounds;
mod probes;
pub(crate) mod trial;

pub struct Engine {
    state: EngineState,
    /// Each feature, and whether SDKs report its evaluations to the application.
    impression_data: BTreeMap<String, bool>,
    weight: Weight,
    is_quick: bool,
}

/// A context as strategies read it.
pub struct User(unleash_yggdrasil::Context);

/// A feature for one user, as the frontend API gives it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Toggle<'a> {
    pub name: &'a str,
    pub enabled: bool,
    /// Has the name `disabled` if the user gets none.
    pub variant: ExtendedVariantDef,
    pub impression_data: bool,
}

impl Engine {
    pub fn new(document: &[u8]) -> Result<Self, BuildError> {
        let mut features: ClientFeatures = serde_json::from_slice(document)?;
        let mut weight = Weight::default();
        weight.add(3 * document.len())?;
        let work_bytes = bounds::apply(&mut features, &mut weight)?;
        let impression_data =
            features.features.iter().map(|it| (it.name.clone(), it.impression_data == Some(true))).collect();
        let state = EngineState::default();
        // A feature that does not compile is off, as in the SDKs.
        state.apply_client_features(features);
        Ok(Self { state, impression_data, weight, is_quick: work_bytes <= MAX_QUICK_RULE_BYTES })
    }

    /// An estimate.
    pub fn memory_bytes(&self) -> usize {
        self.weight.bytes
    }

    /// Whether the evaluation of all features is quick.
    pub fn is_quick(&self) -> bool {
        self.is_quick
    }

    /// `None` for an unknown feature.
    pub fn evaluate(&self, name: &str, user: &User) -> Option<Toggle<'_>> {
        let (name, impression_data) = self.impression_data.get_key_value(name)?;
        self.toggle(name, *impression_data, user)
    }

    /// The features that are on for this user, in the order of their names.
    pub fn enabled<'a>(&'a self, user: &User) -> impl Iterator<Item = Toggle<'a>> {
        let toggles = self.impression_data.iter().filter_map(|(name, data)| self.toggle(name, *data, user));
        toggles.filter(|toggle| toggle.enabled)
    }

    /// Asks once for both results, so that they agree under a random strategy.
    fn toggle<'a>(&self, name: &'a str, impression_data: bool, user: &User) -> Option<Toggle<'a>> {
        let variant = guarded(|| self.state.get_variant(name, &user.0, &None))?;
        Some(Toggle { name, enabled: variant.feature_enabled, variant, impression_data })
    }
}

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
}
