//! The heaviest and the refused clients, as `meridian limit show` lists them.

use std::io::{self, Write};

use meridian_api::views::{Traffic, TrafficSource, rate_text};
use meridian_client::Client;

use crate::table::{Column, write_table};
use crate::text::{clean, counted};
use crate::view::View;

/// Applies to text only.
const MAX_SOURCES_SHOWN: usize = 30;
const MAX_NODES_SHOWN: usize = 3;

const COLUMNS: &[Column<TrafficSource>] = &[
    ("PER SECOND", |it, _| indented_name(it)),
    ("ADMITTED", |it, _| rate_text(it.admitted_per_second)),
    ("REFUSED", |it, _| rate_text(it.refused_per_second)),
    ("REFUSED STREAMS", |it, _| rate_text(it.refused_streams_per_second)),
    ("OF THEM LIGHT", |it, _| rate_text(it.refused_light_per_second)),
    ("LIMIT", |it, _| if it.limits.is_empty() { "-".to_owned() } else { it.limits.join(", ") }),
    ("AT", |it, _| nodes(it)),
];

/// With `project`, keeps only its environments. A failure is a part of the result, because the quotas are known.
pub(super) async fn of(client: &Client, project: Option<&str>) -> Traffic {
    let mut traffic = match client.describe_cluster().await {
        Ok(described) => Traffic::from(described.traffic.unwrap_or_default()),
        Err(error) => Traffic {
            uncounted: vec![format!("no node has reported its traffic: {error}")],
            ..Traffic::default()
        },
    };
    traffic.sources.retain(|source| project.is_none() || project_of(source) == project);
    traffic
}

fn project_of(source: &TrafficSource) -> Option<&str> {
    source.environment.as_ref()?.split('/').next()
}

fn indented_name(source: &TrafficSource) -> String {
    match (&source.address, source.key_name()) {
        (Some(address), Some(_)) => format!("    {address}"),
        (Some(address), None) => format!("  {address}"),
        (None, Some(key)) => format!("  {key}"),
        (None, None) => source.environment.as_deref().unwrap_or("without a valid key").to_owned(),
    }
}

fn nodes(source: &TrafficSource) -> String {
    match source.nodes.split_at_checked(MAX_NODES_SHOWN) {
        Some((named, [_, ..])) => format!("{} and more", named.join(", ")),
        Some((_, [])) | None => source.nodes.join(", "),
    }
}

impl View for Traffic {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let (shown, more) = self.sources.split_at(self.sources.len().min(MAX_SOURCES_SHOWN));
        match shown {
            [] => writeln!(to, "no request of the last seconds is counted")?,
            shown => write_table(COLUMNS, shown, now_ms, to)?,
        }
        if !more.is_empty() {
            writeln!(to, "and {}: name a project, or see --output json", counted(more.len(), "more row"))?;
        }
        self.uncounted.iter().try_for_each(|fact| writeln!(to, "NOT COUNTED: {}", clean(fact)))
    }
}
