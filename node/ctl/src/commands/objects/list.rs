//! `meridian flag list`.

use std::io::{self, Write};

use clap::Args;
use meridian_api::views::{Additions, Entry, Object, Objects, Pin};
use meridian_client::Client;
use meridian_client::proto::admin::ListObjectsRequest;
use meridian_client::proto::admin_v2::DescribeObjectsRequest;

use super::questions::Source;
use crate::flags::or_empty;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::text::{age, clean};
use crate::view::View;

/// The most that a node lists at once.
const PAGE_SIZE: u32 = 1_000;

/// Each request lets the node compare old releases, and review the document, for a quarter of a second.
const MAX_REQUESTS_WHILE_PENDING: usize = 8;

/// Longer cells would push the table off the screen. JSON has the whole text.
const MAX_CELL_CHARS: usize = 60;

#[derive(Clone, Debug, Args)]
pub struct List {
    #[command(flatten)]
    source: Source,
    /// Only flags whose name or description has all of these words
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// List the newest change first
    #[arg(long)]
    recent: bool,
    /// Only ids with this text, in any letter case
    #[arg(long, value_name = "TEXT")]
    contains: Option<String>,
    /// Only this type: gate, config, layer, bandit, store, flag, evaluator or entry
    #[arg(long = "type", value_name = "TYPE")]
    of_type: Option<String>,
    /// Only this kind, such as segment or experiment
    #[arg(long)]
    kind: Option<String>,
    /// Only flags for this application
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Only flags that are switched off
    #[arg(long)]
    off: bool,
    /// Only flags that are switched on
    #[arg(long, conflicts_with = "off")]
    on: bool,
}

pub(super) async fn run(client: &Client, list: List, output: Output) -> Result<(), Exit> {
    let (project, environment, version) = list.source.parts();
    let mut request = DescribeObjectsRequest::default();
    request.search = or_empty(list.search);
    request.by_last_change = list.recent;
    request.base = Some(ListObjectsRequest {
        project,
        environment,
        version,
        r#type: or_empty(list.of_type),
        kind: or_empty(list.kind),
        contains: or_empty(list.contains),
        target: or_empty(list.target),
        enabled: (list.on || list.off).then_some(list.on),
        limit: PAGE_SIZE,
        after: String::new(),
    });
    let mut first = client.describe_objects(request.clone()).await?;
    for _ in 1..MAX_REQUESTS_WHILE_PENDING {
        if first.last_changes_pending || first.faults_pending {
            first = client.describe_objects(request.clone()).await?;
        }
    }
    if version == 0 {
        super::note_rollout(first.rollout, output);
    }
    let mut all = Objects::from(first);
    while all.more
        && let Some(last) = all.objects.last()
    {
        let base = request.base.get_or_insert_default();
        // All pages come from one version.
        base.version = all.version;
        if request.by_last_change {
            request.offset = all.objects.len() as u32;
        } else {
            base.after.clone_from(&last.id);
        }
        let next = Objects::from(client.describe_objects(request.clone()).await?);
        all.more = next.more;
        all.objects.extend(next.objects);
    }
    if all.last_changes_pending {
        output.note("the node has not compared all versions yet: list again for the missing last changes");
    }
    if all.faults_pending {
        output.note("the node has not checked yet which flags it can evaluate: list again for their faults");
    }
    output.show(&all)
}

fn cells(additions: &Additions, id: &str, now_ms: u64) -> [String; 6] {
    // The id of a segment may be only a number.
    let name = if id.ends_with(&additions.name) { "" } else { &additions.name };
    let description = format!("{name} {}", additions.description);
    let changed = additions
        .last_change
        .as_ref()
        .map(|Entry { release, .. }| format!("{} by {}", age(now_ms, release.time_ms), release.author));
    let pin = additions.pins.last().map(|Pin { summary, by, time_ms, reason, ends_with, .. }| {
        let end =
            ends_with.map(|version| format!("ends with the rollout of {version}: ")).unwrap_or_default();
        format!("{end}{summary}, {} by {by}: {reason}", age(now_ms, *time_ms))
            .trim_end_matches(": ")
            .to_owned()
    });
    let stop = match &additions.safe_value {
        Some(json) => format!("gives {}", cut(json)),
        None if additions.needs_stop_value => "needs a value".to_owned(),
        None => String::new(),
    };
    let mark = if additions.fault.is_some() { "FAULT: " } else { "" };
    [
        format!("{mark}{}", cut(&additions.summary)),
        stop,
        changed.unwrap_or_default(),
        or_empty(additions.last_used_ms.map(|time_ms| age(now_ms, time_ms))),
        cut(description.trim()),
        pin.unwrap_or_default(),
    ]
}

fn cut(text: &str) -> String {
    match text.char_indices().nth(MAX_CELL_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

impl View for Objects {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        const ADDED: [&str; 6] = ["USERS GET", "STOP", "LAST CHANGE", "LAST USE", "DESCRIPTION", "PIN"];
        let added = self
            .objects
            .iter()
            .map(|object| object.additions.as_ref().map(|it| cells(it, &object.id, now_ms)));
        let added: Vec<_> = added.map(Option::unwrap_or_default).collect();
        let used: Vec<_> =
            (0..ADDED.len()).filter(|column| added.iter().any(|cells| !cells[*column].is_empty())).collect();
        let heading = ["ID", "KIND", "ON", "TARGETS", "REFERRED TO BY"];
        let mut table = Table::new(heading.into_iter().chain(used.iter().map(|column| ADDED[*column])));
        for (Object { id, kind, enabled, elsewhere, targets, referrers, additions, .. }, added) in
            self.objects.iter().zip(added)
        {
            let is_stopped = additions.iter().flat_map(|it| &it.pins).any(|pin| pin.gives.is_some());
            let word = |enabled: Option<bool>| match enabled {
                Some(true) => "on",
                _ if is_stopped => "stopped",
                Some(false) => "off",
                None => "-",
            };
            let switch = match elsewhere {
                Some(_) => format!(
                    "{} in {}, {} elsewhere",
                    word(*enabled),
                    self.regions.join("+"),
                    word(*elsewhere)
                ),
                None => word(*enabled).to_owned(),
            };
            let targets = if targets.is_empty() { "-".to_owned() } else { targets.join(",") };
            let cells = [id.clone(), kind.clone(), switch, targets, referrers.to_string()];
            table.row(cells.into_iter().chain(used.iter().map(|column| added[*column].clone())));
        }
        table.write(to)?;
        let mut faults = self.objects.iter().filter_map(|object| object.additions.as_ref()?.fault.as_ref());
        faults.try_for_each(|fault| writeln!(to, "FAULT: {}", clean(fault)))
    }
}
