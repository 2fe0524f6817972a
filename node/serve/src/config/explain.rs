//! The output of `meridian check-config`: the effective settings, their origins, and warnings.

use std::fmt::Write as _;

use meridian_proto::text::{pad, width};
use serde_json::{Map, Value, json};

use super::reader::Setting;
use super::source::old_name;
use super::{ConfigError, Loaded};

/// Renders text or one JSON object. Secrets are hidden.
pub fn explain<C>(loaded: &Result<Loaded<C>, ConfigError>, as_json: bool) -> String {
    match (loaded, as_json) {
        (Ok(loaded), false) => as_text(loaded),
        (Err(invalid), false) => invalid.to_string(),
        (Ok(loaded), true) => json!({
            "valid": true,
            "settings": settings(&loaded.settings),
            "warnings": loaded.warnings,
        })
        .to_string(),
        (Err(invalid), true) => json!({ "valid": false, "problems": invalid.problems }).to_string(),
    }
}

/// Lists a renamed setting under both names, because scripts may look up either.
fn settings(settings: &[Setting]) -> Map<String, Value> {
    let mut by_key = Map::new();
    for Setting { key, value, origin } in settings {
        let entry = json!({ "value": value, "origin": origin.as_deref().unwrap_or("default") });
        by_key.extend(old_name(key).map(|old| (old.to_owned(), entry.clone())));
        by_key.insert(key.clone(), entry);
    }
    by_key
}

fn as_text<C>(loaded: &Loaded<C>) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let key_width = widest(loaded.settings.iter().map(|setting| setting.key.len()));
    let value_width = widest(loaded.settings.iter().map(|setting| width(&text(&setting.value))));
    let mut out = String::new();
    for Setting { key, value, origin } in &loaded.settings {
        let origin = origin.as_deref().unwrap_or("default");
        writeln!(out, "{key:key_width$}  {}  {origin}", pad(&text(value), value_width))
            .expect("writing to a string does not fail");
    }
    for warning in &loaded.warnings {
        out.extend(["\nwarning: ", warning]);
    }
    if !loaded.warnings.is_empty() {
        out.push('\n');
    }
    out.push_str("\nthe configuration is valid");
    out
}

/// Ignores very long values, because they would push every origin off the screen.
fn widest(lengths: impl Iterator<Item = usize>) -> usize {
    const MAX_WIDTH: usize = 36;
    lengths.filter(|length| *length <= MAX_WIDTH).max().unwrap_or(0)
}
