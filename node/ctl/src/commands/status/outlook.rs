//! The edges, the refusals, the keys and tokens that expire soon, and the flags that nodes cannot evaluate, as `status`
//! and `doctor` show them.
//!
//! None makes a cluster unhealthy. An edge may be gone for good, an expiry may be intended, and one team's flag or
//! spike must not stop a rolling restart.

use std::io::{self, Write};

use meridian_api::views::{Refusals, Traffic};
use meridian_client::proto::admin::Diagnosis;
use meridian_client::proto::admin::diagnosis::Severity;
use meridian_client::proto::admin_v2::{self, DescribeClusterResponse};
use serde::Serialize;

use crate::commands::environments::{write_first, write_some};
use crate::table::{Column, write_table};
use crate::text::{age, counted, or_unknown, span, until, utc};

/// Applies to text only.
const MAX_EDGES_SHOWN: usize = 10;

const EDGE_COLUMNS: &[Column<Edge>] = &[
    ("EDGE", |edge, _| edge.name.clone()),
    ("REGION", |edge, _| edge.region.clone()),
    ("HEALTH", |edge, _| edge.health()),
    ("UPTIME", |edge, _| or_unknown(edge.uptime_ms.map(span))),
    ("STREAMS", |edge, _| or_unknown(edge.streams)),
];

/// A list is shorter than its count if the node has cut it.
#[derive(Serialize)]
pub(crate) struct Outlook {
    edges: Vec<Edge>,
    edge_count: usize,
    expiring: Vec<Credential>,
    expiring_count: usize,
    faults: Vec<Faults>,
    faulty_environment_count: usize,
    unchecked_environment_count: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    refusals: Option<Refusals>,
}

/// The enabled flags of one environment that nodes cannot evaluate.
#[derive(Serialize)]
struct Faults {
    environment: String,
    flag_count: usize,
    /// The first of them.
    id: String,
    message: String,
}

#[derive(Serialize)]
struct Edge {
    name: String,
    region: String,
    /// Both are `None` while it does not report.
    streams: Option<u64>,
    uptime_ms: Option<u64>,
    /// `None` while it reports.
    silent_ms: Option<u64>,
    /// It reports, but is not current.
    stale: bool,
    /// `None` if the edge does not know it.
    staleness_ms: Option<u64>,
    /// The upstreams in its configuration. An edge of 0.7.0 reports none.
    endpoints: Vec<String>,
}

#[derive(Serialize)]
struct Credential {
    id: String,
    /// `None` for an operator's token.
    environment: Option<String>,
    /// The label of a key, or the name of an operator.
    name: String,
    expires_at_ms: u64,
    last_used_at_ms: Option<u64>,
}

impl From<DescribeClusterResponse> for Outlook {
    fn from(response: DescribeClusterResponse) -> Self {
        let edge = |admin_v2::Edge {
                        name,
                        region,
                        streams,
                        uptime_ms,
                        silent_ms,
                        is_stale,
                        staleness_ms,
                        endpoints,
                        ..
                    }| Edge {
            name,
            region,
            streams: silent_ms.is_none().then_some(streams),
            uptime_ms: silent_ms.is_none().then_some(uptime_ms),
            silent_ms,
            stale: is_stale,
            staleness_ms,
            endpoints,
        };
        let credential = |credential: admin_v2::ExpiringCredential| Credential {
            id: credential.id,
            environment: Some(credential.environment).filter(|name| !name.is_empty()),
            name: credential.name,
            expires_at_ms: credential.expires_at_ms,
            last_used_at_ms: credential.last_used_at_ms,
        };
        let faults = |admin_v2::Faults { environment, flag_count, id, message, .. }| Faults {
            environment,
            flag_count: flag_count as usize,
            id,
            message,
        };
        Self {
            faults: response.faults.into_iter().map(faults).collect(),
            faulty_environment_count: response.faulty_environment_count as usize,
            unchecked_environment_count: response.unchecked_environment_count.unwrap_or_default() as usize,
            edges: response.edges.into_iter().map(edge).collect(),
            edge_count: response.edge_count as usize,
            expiring: response.expiring.into_iter().map(credential).collect(),
            expiring_count: response.expiring_count as usize,
            refusals: response.traffic.and_then(|traffic| Traffic::from(traffic).refusals()),
        }
    }
}

impl Outlook {
    pub(super) fn write(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if !self.edges.is_empty() {
            write_table(EDGE_COLUMNS, &self.edges[..self.edges.len().min(MAX_EDGES_SHOWN)], now_ms, to)?;
        }
        if let Some(more @ 1..) = self.edge_count.checked_sub(MAX_EDGES_SHOWN) {
            writeln!(to, "and {}: see `meridian status --output json`", counted(more, "more edge"))?;
        }
        let expiring =
            self.expiring.iter().map(|credential| format!("EXPIRING: {}", credential.fact(now_ms)));
        write_some(expiring.collect(), self.expiring_count, "key list` and `meridian operator list", to)?;
        let refusals = self.refusals.iter().map(|it| format!("{it}; see `meridian limit show`"));
        write_first(refusals.chain(self.notes()).map(|note| format!("NOTE: {note}")).collect(), "doctor", to)
    }

    pub(crate) fn diagnoses(&self, now_ms: u64) -> Vec<Diagnosis> {
        let mut diagnoses: Vec<_> = self.edges.iter().filter_map(Edge::diagnosis).collect();
        let connected = self.edge_count.saturating_sub(diagnoses.len());
        if diagnoses.len() > MAX_EDGES_SHOWN {
            let seen = format!("{} more are unreachable or stale", diagnoses.len() - MAX_EDGES_SHOWN);
            diagnoses.truncate(MAX_EDGES_SHOWN);
            diagnoses.push(warning(
                "edges",
                seen,
                "see `meridian status --output json`".to_owned(),
                "edge.md",
            ));
        }
        if connected > 0 {
            diagnoses.push(ok("edges", format!("{connected} connected")));
        }
        let expiring = |seen, advice| warning("credentials", seen, advice, "doctor.md#credentials");
        diagnoses.extend(self.expiring.iter().map(|it| expiring(it.fact(now_ms), it.advice())));
        let lists = "see `meridian key list` and `meridian operator list`";
        diagnoses.extend(self.unlisted().map(|seen| expiring(seen, lists.to_owned())));
        if self.expiring.is_empty() {
            diagnoses.push(ok("credentials", "no key or token that you may see expires soon".to_owned()));
        }
        if let Some(refusals) = self.refusals.as_ref().filter(|refusals| !refusals.victims.is_empty()) {
            let advice = "`meridian limit show` lists the refused clients and their limits".to_owned();
            diagnoses.push(warning("limits", refusals.to_string(), advice, "limits-and-overload.md#runbook"));
        }
        let advice = "`meridian flag list PROJECT/ENV` shows each flag's fault";
        diagnoses
            .extend(self.notes().map(|seen| warning("flags", seen, advice.to_owned(), "doctor.md#flags")));
        diagnoses
    }

    fn notes(&self) -> impl Iterator<Item = String> {
        let listed = self.faults.iter().map(|Faults { environment, flag_count, message, .. }| {
            format!("nodes cannot evaluate {} of {environment}: {message}", counted(*flag_count, "flag"))
        });
        let more = self.faulty_environment_count.saturating_sub(self.faults.len());
        let more = (more > 0)
            .then(|| format!("nodes cannot evaluate flags of {}", counted(more, "more environment")));
        let unchecked = (self.unchecked_environment_count > 0).then(|| {
            let environments = counted(self.unchecked_environment_count, "environment");
            format!("this node has not checked the flags of {environments} yet: ask again")
        });
        listed.chain(more).chain(unchecked)
    }

    fn unlisted(&self) -> Option<String> {
        let more = self.expiring_count.saturating_sub(self.expiring.len());
        (more > 0).then(|| format!("{more} more keys or tokens expire soon"))
    }
}

impl Edge {
    fn health(&self) -> String {
        match (self.silent_ms, self.stale, self.staleness_ms) {
            (Some(silent_ms), ..) => format!("unreachable for {}", span(silent_ms)),
            (None, true, Some(staleness_ms)) => format!("stale for {}", span(staleness_ms)),
            (None, true, None) => "stale".to_owned(),
            (None, false, _) => "connected".to_owned(),
        }
    }

    /// `None` if it is well.
    fn diagnosis(&self) -> Option<Diagnosis> {
        let (fact, advice) = match self.silent_ms {
            Some(silent_ms) => (
                format!("has not reported for {}", span(silent_ms)),
                "if it runs, it serves old flags: check its token and its upstream. The cluster forgets it after a day",
            ),
            None if self.stale => {
                (format!("is {}", self.health()), "check its log, and whether its upstream is current")
            }
            None => return None,
        };
        let seen = format!("edge {} in {} {fact}", self.name, self.region);
        Some(warning("edges", seen, advice.to_owned(), "edge.md"))
    }
}

impl Credential {
    fn fact(&self, now_ms: u64) -> String {
        let Self { id, name, expires_at_ms, .. } = self;
        let subject = match &self.environment {
            Some(environment) if name.is_empty() => format!("key {id} of {environment}"),
            Some(environment) => format!("key {id} ({name}) of {environment}"),
            None => format!("token {id} of {name}"),
        };
        let used = match self.last_used_at_ms {
            Some(time_ms) => format!("last used {}", age(now_ms, time_ms)),
            None => "no member reports a use, but edges are not asked".to_owned(),
        };
        format!("{subject} expires {} ({}); {used}", until(now_ms, Some(*expires_at_ms)), utc(*expires_at_ms))
    }

    fn advice(&self) -> String {
        let command = if self.environment.is_some() { "key" } else { "operator" };
        format!(
            "give its clients a successor; if there is none yet, run `meridian {command} rotate {} --expires 90d`",
            self.id
        )
    }
}

fn ok(subject: &str, seen: String) -> Diagnosis {
    Diagnosis { subject: subject.to_owned(), severity: Severity::Ok.into(), seen, ..Diagnosis::default() }
}

pub(crate) fn warning(subject: &str, seen: String, advice: String, runbook: &str) -> Diagnosis {
    Diagnosis { severity: Severity::Warning.into(), advice, runbook: runbook.to_owned(), ..ok(subject, seen) }
}
