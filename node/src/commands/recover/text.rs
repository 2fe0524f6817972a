//! The text output of `meridian recover`.

use std::fmt::Write as _;

use meridian_replication::offline::recovery::{Continuation, Inspection, LogPoint, Verdict};

use crate::commands::continuation::{self, LAST_STEPS, UNLESS_REHEARSAL};

pub(super) fn inspection(found: &Inspection) -> String {
    let mut text = format!("cluster    {}\nnode       {}\n", found.cluster_id, found.node_id);
    let voters: Vec<String> = found.voter_sets.iter().map(|set| format!("{set:?}")).collect();
    let _ = writeln!(text, "voters     {}", voters.join(" and "));
    for (id, member) in &found.members {
        let _ =
            writeln!(text, "member     {id} in {}/{} at {}", member.region, member.zone, member.peer_address);
    }
    let _ = writeln!(text, "log ends   {}", position(found.last));
    let _ = writeln!(text, "committed  {}, and perhaps more", position(found.committed));
    let _ = writeln!(text, "applied    {}", position(found.applied));
    let _ = writeln!(text, "snapshot   {}", position(found.snapshot));
    let _ = writeln!(text, "clock      {}", clock(found));
    for head in &found.heads {
        let _ = writeln!(text, "newest     {} version {}", head.environment, head.version);
    }
    text.push_str(&unconfirmed(found));
    text.trim_end().to_owned()
}

pub(super) fn warning(own: &Inspection, verdict: &Verdict) -> String {
    let Verdict { cluster_id, node_id, last, given_up, wiped } = verdict;
    let mut text = format!(
        "Cluster {cluster_id} continues from node {node_id} alone, whose log ends {}.\n\
         Whatever was acknowledged after that is LOST. The clock at the end of this log: {}.\n\
         Given up permanently, never to come back with their data: {}.\n",
        position(Some(*last)),
        clock(own),
        nodes(given_up),
    );
    for (id, last) in wiped {
        let _ = writeln!(
            text,
            "Node {id}, whose log ends {}, must be wiped and join under a new id.",
            position(*last)
        );
    }
    if let Some(id) = given_up.first() {
        let _ =
            writeln!(text, "If node {id}, or another one of them, still has its disk: inspect that first.");
    }
    text.push_str(&unconfirmed(own));
    text.trim_end().to_owned()
}

pub(super) fn recovered(verdict: &Verdict, continuation: Continuation) -> String {
    format!(
        "recovered: node {} is the only voter of cluster {}
{}
Next steps (`meridian help quorum-lost`):
{UNLESS_REHEARSAL}
  1. Start this node at its old address. Keep all other old nodes off, and stop those that still run.
  2. Give each other machine a new id with `meridian init DIR --add`, and start it with an empty data directory.
{LAST_STEPS}",
        verdict.node_id, verdict.cluster_id, continuation::text(continuation)
    )
}

/// Lists the log entries that recovery keeps although they may never have been acknowledged.
fn unconfirmed(found: &Inspection) -> String {
    if found.unconfirmed_total == 0 {
        return String::new();
    }
    let mut text = format!(
        "In the log and not known to be committed: {} changes. They are kept, although they may never have been \
         acknowledged.\n",
        found.unconfirmed_total
    );
    for change in &found.unconfirmed {
        let _ = writeln!(text, "  {} {} by {:?}", change.index, change.what, change.actor);
    }
    let hidden = found.unconfirmed_total - found.unconfirmed.len() as u64;
    if hidden > 0 {
        let _ = writeln!(text, "  and {hidden} more");
    }
    text
}

fn position(at: Option<LogPoint>) -> String {
    at.map_or("nowhere".to_owned(), |at| format!("at index {} of term {}", at.index, at.term))
}

fn clock(found: &Inspection) -> String {
    found.clock_ms.map_or("never set".to_owned(), |ms| format!("{ms} (Unix milliseconds)"))
}

fn nodes(ids: &[u64]) -> String {
    match ids {
        [] => "none".to_owned(),
        ids => ids.iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(", "),
    }
}
