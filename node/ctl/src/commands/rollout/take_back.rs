//! The last line of a kill switch, a rollback or an abort: whether it has arrived everywhere, and who may not have it.

use std::io::{self, Write};

use meridian_api::views::{ClientCount, verdict_name};
use meridian_client::Client;
use meridian_client::proto::admin_v2::Goal;
use meridian_client::proto::admin_v2::arrival::Verdict;
use serde::Serialize;

use super::judgement::{Seen, poll_briefly, question};
use super::laggard::Laggard;
use crate::names::EnvironmentName;
use crate::output::Output;
use crate::text::{UNKNOWN, clean};
use crate::view::View;

#[derive(Serialize)]
pub(crate) struct TakeBack {
    /// `unknown` if no node has answered in time.
    verdict: String,
    #[serde(flatten)]
    count: Option<Count>,
    #[serde(skip)]
    at: String,
    #[serde(skip)]
    version: u64,
    /// What has to arrive, such as `the kill switch`.
    #[serde(skip)]
    what: String,
}

#[derive(Serialize)]
struct Count {
    #[serde(flatten)]
    clients: ClientCount,
    /// A sample.
    laggards: Vec<Laggard>,
    /// All members and edges that may not have it, and their regions.
    unconfirmed_nodes: u32,
    unconfirmed_regions: Vec<String>,
    /// Clients reject the version of the running rollout, and so its twin with the change.
    needs_abort: bool,
}

pub(super) async fn look(client: &Client, at: &EnvironmentName, version: u64) -> Option<Seen> {
    let mut question = question(at, version);
    question.set_goal(Goal::Everywhere);
    let is_pending = |seen: &Seen| seen.arrival.verdict() == Verdict::Pending;
    poll_briefly(client, question, is_pending).await
}

impl TakeBack {
    pub(crate) async fn of_version(client: &Client, at: &EnvironmentName, version: u64) -> Self {
        Self::new(at, version, look(client, at, version).await)
    }

    pub(crate) async fn of_stop(client: &Client, at: &EnvironmentName, version: u64) -> Self {
        Self { what: "the kill switch".to_owned(), ..Self::of_version(client, at, version).await }
    }

    pub(super) fn new(at: &EnvironmentName, version: u64, seen: Option<Seen>) -> Self {
        let verdict =
            seen.as_ref().map_or_else(|| UNKNOWN.to_owned(), |seen| verdict_name(seen.arrival.verdict()));
        let count = seen.map(|seen| Count {
            clients: seen.count(),
            laggards: seen.progress.laggards.into_iter().map(Laggard::from).collect(),
            unconfirmed_nodes: seen.arrival.unconfirmed_nodes,
            unconfirmed_regions: seen.arrival.unconfirmed_regions,
            needs_abort: seen.is_rollout_rejected,
        });
        Self { verdict, count, at: at.to_string(), version, what: format!("version {version}") }
    }

    pub(crate) fn is_on_all_nodes(&self) -> bool {
        self.count.as_ref().is_some_and(|count| count.clients.unconfirmed.is_empty())
    }

    /// For a command whose result is another.
    pub(crate) fn note(&self, output: Output) {
        output.note(&clean(&self.line()));
    }

    fn line(&self) -> String {
        let Self { verdict, at, version, what, .. } = self;
        let wait =
            format!("`meridian rollout wait {at} --version {version} --until clients:100% --wait-for 5s`");
        let Some(Count { clients, laggards, unconfirmed_nodes, unconfirmed_regions, .. }) = &self.count
        else {
            return format!(
                "{verdict}: no node reported in time which clients have {what}; {wait} asks again"
            );
        };
        let none = || {
            format!(
                "all nodes serve {what}, and know of no client that streams, or names its version in a poll"
            )
        };
        let mut line = format!("{verdict}: {}", clients.sentence(what).unwrap_or_else(none));
        let named = clients.unconfirmed.named_count();
        if *unconfirmed_nodes as usize > named {
            let regions = unconfirmed_regions.join(", ");
            line += &format!("; {unconfirmed_nodes} nodes and edges in {regions} may not have it");
        }
        if laggards.len() > named {
            line += &format!("; {wait} lists who is behind");
        }
        line
    }
}

impl View for TakeBack {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.count.as_ref().is_some_and(|count| count.needs_abort) {
            let Self { at, what, .. } = self;
            writeln!(
                to,
                "clients that reject the running rollout do not get {what}: `meridian rollout abort {at} --reason \
                 TEXT` delivers it"
            )?;
        }
        writeln!(to, "{}", clean(&self.line()))
    }
}
