//! Keeps the cluster's secrets off a new edge, because edges face the internet.

use clap::ValueEnum;
use toml::{Table, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Secret {
    /// The key that signs bundles
    Bundle,
    /// The sink and the relays, with their tokens and keys
    Events,
    /// Collectors of metrics and spans whose URL has a password or a query
    Telemetry,
}

/// Removes the settings of the secrets that are not `wanted`, and returns a line about each.
pub(super) fn leave_out(settings: &mut Table, wanted: &[Secret]) -> Vec<String> {
    let mut lines = Vec::new();
    for secret in Secret::value_variants().iter().filter(|secret| !wanted.contains(secret)) {
        let mut removed = Vec::new();
        for (name, table) in settings.iter_mut() {
            let Some(table) = table.as_table_mut() else { continue };
            for key in secret.keys(name, table) {
                removed.extend(table.remove(*key).map(|_| format!("{name}.{key}")));
            }
        }
        if !removed.is_empty() {
            lines.push(format!("{}, so {}", removed.join(", "), secret.effect()));
        }
    }
    lines
}

impl Secret {
    /// Its settings in the table of this name.
    fn keys(self, name: &str, table: &Table) -> &'static [&'static str] {
        let collector = table.get("otlp_url").and_then(Value::as_str).unwrap_or_default();
        match (self, name) {
            (Self::Bundle, "bundle") => &["key_file"],
            // Also a sink without a token, because an edge with a sink passes nothing up to the relays.
            (Self::Events, "events") => &["sink_url", "sink_format", "sink_token", "relay"],
            (Self::Telemetry, "metrics" | "telemetry") if collector.contains(['@', '?']) => {
                &["otlp_url", "otlp_protocol", "interval_ms"]
            }
            _ => &[],
        }
    }

    fn effect(self) -> &'static str {
        match self {
            Self::Bundle => "the edge signs no bundles (--with-secrets bundle)",
            Self::Events => "the edge passes events to its upstream (--with-secrets events)",
            Self::Telemetry => "the edge does not push there (--with-secrets telemetry)",
        }
    }
}
