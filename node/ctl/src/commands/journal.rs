//! `meridian journal`: changes to the cluster itself.

use meridian_client::proto::admin;

use crate::table::Column;
use crate::text::utc;
use crate::view::{View, list};

pub(crate) fn listed(events: Vec<admin::Event>) -> impl View {
    const COLUMNS: &[Column<admin::Event>] = &[
        ("WHEN", |event, _| utc(event.time_ms)),
        ("WHO", |event, _| event.actor.clone()),
        ("WHAT", |event, _| event.text.clone()),
    ];
    list("events", events, COLUMNS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    #[test]
    fn journal_matches_golden() {
        let event = |sequence, age_ms, actor: &str, text: &str| admin::Event {
            sequence,
            time_ms: NOW_MS - age_ms,
            actor: actor.into(),
            text: text.into(),
        };
        let events = vec![
            event(8, 5_000, "self-repair", "node 6 takes the vote of node 2"),
            event(7, 400_000, "alice", "drained\n"),
        ];
        check(
            &listed(events),
            "WHEN                     WHO          WHAT\n\
             2024-10-03 23:59:55 UTC  self-repair  node 6 takes the vote of node 2\n\
             2024-10-03 23:53:20 UTC  alice        drained\\n\n",
            r#"{"events":[{"sequence":8,"time_ms":1727999995000,"actor":"self-repair","text":"node 6 takes the vote of node 2"},{"sequence":7,"time_ms":1727999600000,"actor":"alice","text":"drained\n"}]}"#,
        );
    }
}
