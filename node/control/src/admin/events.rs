//! Streams a project's live events: changes from the audit log, merged with the events of every node.
//!
//! A stream polls all members once a second. Each message carries the stream's position, so a client can
//! resume on any node.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use meridian_model::Name;
use meridian_model::audit::{DONE, Record};
use meridian_model::state::Directory;
use meridian_proto::admin::live_event::Kind;
use meridian_proto::admin::{EventCounts, EventPosition, LiveEvent, TailEventsRequest, TailEventsResponse};
use meridian_proto::raft::{ActivityRequest, ActivityResponse, ServedVersion};
use meridian_proto::reason;
use meridian_serve::events::{MAX_EVENTS, merge};
use tonic::Status;

use super::audit;
use super::caller::Caller;
use crate::status;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Only every nth poll fetches counts, because they are larger than events.
const POLLS_PER_COUNT: u64 = 5;

/// The audit log's id among the positions. No node has this id.
const CHANGES: u64 = 0;

pub(crate) struct Tail {
    caller: Caller,
    project: Name,
    /// The id of the numbering and the next number, by node.
    positions: BTreeMap<u64, (u64, u64)>,
    counts: Option<EventCounts>,
    polls: u64,
}

/// The data that a poll fetches beside events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extra {
    Counts,
    Served,
}

pub(crate) struct Polled {
    pub(crate) message: TailEventsResponse,
    /// The versions that each responding node serves, if requested.
    pub(crate) served: BTreeMap<u64, Vec<ServedVersion>>,
}

pub(super) async fn tail_events(
    mut caller: Caller,
    request: TailEventsRequest,
) -> Result<BoxStream<'static, Result<TailEventsResponse, Status>>, Status> {
    let permit = caller.open_stream(&caller.shared.tails.clone(), reason::EVENTS_WATCHED, "event streams")?;
    let project = known_project(&caller, &request.project)?;
    let tail = Tail::new(caller, project, request.after);
    let messages = stream::try_unfold((tail, permit), |(mut tail, permit)| async {
        let message = tail.next().await?;
        Ok(Some((message, (tail, permit))))
    });
    Ok(messages.boxed())
}

/// Parses the name of a project, and checks that it exists.
pub(crate) fn known_project(caller: &Caller, name: &str) -> Result<Name, Status> {
    let project = meridian_serve::grpc::lookup::name("project", name)?;
    match caller.view()?.directory.project(&project) {
        Some(_) => Ok(project),
        None => Err(status::refusal(&meridian_model::Refusal::UnknownProject(project.to_string()))),
    }
}

impl Tail {
    /// Resumes after the positions, or begins with the last events if there are none.
    pub(crate) fn new(caller: Caller, project: Name, after: Vec<EventPosition>) -> Self {
        let positions = after.into_iter().map(|after| (after.node, (after.memory, after.next))).collect();
        Self { caller, project, positions, counts: None, polls: 0 }
    }

    /// Polls until there is news. The first message comes at once.
    async fn next(&mut self) -> Result<TailEventsResponse, Status> {
        loop {
            let is_first = self.polls == 0;
            if !is_first {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            self.caller.check_token()?;
            let Polled { message, .. } = self.poll(Extra::Counts).await;
            if is_first || !message.events.is_empty() || message.skipped > 0 || message.counts.is_some() {
                return Ok(message);
            }
        }
    }

    /// Fetches the new events of every member.
    pub(crate) async fn poll(&mut self, extra: Extra) -> Polled {
        let (is_first, begins) = (self.polls == 0, self.positions.is_empty());
        // Counts are sums over all environments.
        let with_counts = extra == Extra::Counts
            && self.caller.sees(&self.project)
            && self.polls.is_multiple_of(POLLS_PER_COUNT);
        let with_served = extra == Extra::Served;
        self.polls += 1;
        let ask = |node| {
            let (memory, next) = self.positions.get(&node).copied().unwrap_or_default();
            let project = self.project.to_string();
            ActivityRequest { project, memory, next, with_counts, with_served, ..Default::default() }
        };
        let mut answers = self.caller.handle().activity(ask).await;
        let view = self.caller.handle().catalog().view();
        let mut message = TailEventsResponse { events: self.changes(&view.directory), ..Default::default() };
        let mut all_served = BTreeMap::new();
        for (node, answer) in &mut answers {
            let Some(ActivityResponse { memory, next, skipped, events, served, .. }) = answer else {
                continue;
            };
            served.retain(|served| self.caller.sees_named(&self.project, &served.environment));
            all_served.insert(*node, std::mem::take(served));
            message.skipped += *skipped;
            message.events.append(events);
            // A node without events may still be restoring them, so its old position stays.
            if *memory != 0 {
                self.positions.insert(*node, (*memory, *next));
            }
        }
        message.events.retain(|event| self.caller.sees_named(&self.project, &event.environment));
        message.events.sort_by_key(|event| event.time_ms);
        if begins {
            message.events.drain(..message.events.len().saturating_sub(MAX_EVENTS));
        }
        if with_counts {
            let answers = answers.into_iter();
            let counts = merge(
                answers.map(|(node, answer)| (node, answer.map(|answer| answer.counts.unwrap_or_default()))),
            );
            if is_first || self.counts.as_ref() != Some(&counts) {
                message.counts = Some(counts.clone());
                self.counts = Some(counts);
            }
        }
        let next = self.positions.iter();
        message.next = next.map(|(&node, &(memory, next))| EventPosition { node, memory, next }).collect();
        Polled { message, served: all_served }
    }

    /// Returns the newest changes that this stream has not sent yet.
    fn changes(&mut self, directory: &Directory) -> Vec<LiveEvent> {
        let (_, after) = self.positions.get(&CHANGES).copied().unwrap_or_default();
        // A lagging node must not move the position back.
        let newest = directory.audit_head().sequence.max(after);
        self.positions.insert(CHANGES, (0, newest));
        let first = audit::first_sequence(&self.caller, directory, &self.project);
        changes(directory, &self.project, after.max(first.saturating_sub(1))).into()
    }
}

/// The last changes of a project after this record, oldest first.
fn changes(directory: &Directory, project: &Name, after: u64) -> VecDeque<LiveEvent> {
    let mut found = VecDeque::new();
    // Decodes only the project first, because few of 50,000 records may match.
    let selected = directory
        .audit(after)
        .rev()
        .filter(|(_, link)| link.project().is_ok_and(|of| of == project.as_str()));
    for record in selected.filter_map(|(_, link)| link.record().ok()).take(MAX_EVENTS) {
        found.push_front(change(record));
    }
    found
}

fn change(record: Record) -> LiveEvent {
    let environment = record.subject.strip_prefix(&format!("{}/", record.project)).map(str::to_owned);
    let version = match record.after_version {
        Some(version) if record.outcome == DONE => Some(format!("version {version}")),
        _ => None,
    };
    let subject = Some(record.subject).filter(|subject| environment.is_none() && *subject != record.project);
    let outcome = Some(record.outcome).filter(|outcome| outcome != DONE);
    let detail = [subject, version, outcome].into_iter().flatten().collect::<Vec<_>>().join(", ");
    LiveEvent {
        time_ms: record.time_ms,
        node: CHANGES,
        kind: Kind::Change.into(),
        environment: environment.unwrap_or_default(),
        name: record.action,
        who: record.actor,
        detail,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::Shop;

    #[test]
    fn tail_lists_project_changes_after_position() {
        let mut shop = Shop::default();
        shop.project("shop");
        shop.project("blog");
        shop.environment("shop", "live");
        shop.key("shop", "live", "secret-abcdefghijklmnop");
        shop.environment("blog", "live");
        shop.environment("shop", "test");
        let directory = shop.directory();
        let check = |after, expected: &[(&str, &str)]| {
            let found = changes(&directory, &"shop".parse().unwrap(), after);
            let found: Vec<_> =
                found.iter().map(|event| (event.name.as_str(), event.environment.as_str())).collect();
            assert_eq!(found, expected, "after {after}");
        };
        let all = [
            ("create-project", ""),
            ("create-environment", "live"),
            ("create-key", ""),
            ("create-environment", "test"),
        ];
        check(0, &all);
        check(1, &all[1..]);
        check(5, &all[3..]);
        check(6, &[]);
        check(u64::MAX, &[]);
    }

    #[test]
    fn tail_bounds_listed_changes() {
        let mut shop = Shop::default();
        shop.project("shop");
        (0..2 * MAX_EVENTS).for_each(|n| shop.environment("shop", &format!("e{n}")));
        let found = changes(&shop.directory(), &"shop".parse().unwrap(), 0);
        assert_eq!((found.len(), found[MAX_EVENTS - 1].environment.as_str()), (MAX_EVENTS, "e99"));
    }
}
