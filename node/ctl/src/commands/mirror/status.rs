//! The states of mirrors, for `meridian mirror status` and `meridian status`.

use std::io::{self, Write};

use meridian_client::proto::admin_v2::{self, ListMirrorsRequest, MirrorState};
use meridian_client::{Client, Error};
use serde::Serialize;

use crate::commands::environments::GLANCE_TIME;
use crate::names::EnvironmentName;
use crate::table::{Column, write_table};
use crate::text::{age, clean};
use crate::view::View;

const COLUMNS: &[Column<Mirror>] = &[
    ("ENVIRONMENT", |it, _| format!("{}/{}", it.project, it.environment)),
    ("SOURCE", |it, _| it.source.clone()),
    ("STATE", |it, _| it.state.replace('_', " ")),
    ("LOOKED", |it, now_ms| age(now_ms, it.look_age_ms.map_or(0, |age_ms| now_ms.saturating_sub(age_ms)))),
    ("CHANGED", |it, now_ms| age(now_ms, it.changed_at_ms)),
    ("PINS", |it, _| it.pin_count.to_string()),
];

#[derive(Serialize)]
pub(super) struct Mirrors {
    mirrors: Vec<Mirror>,
}

#[derive(Serialize)]
pub(crate) struct Mirror {
    project: String,
    environment: String,
    source: String,
    state: String,
    /// Empty if the mirror is current.
    problem: String,
    /// The time since the last sync, or since the pause began. `None` if this leader has had no report.
    look_age_ms: Option<u64>,
    overdue: bool,
    changed_at_ms: u64,
    pin_count: u32,
}

impl From<admin_v2::Mirror> for Mirror {
    fn from(mirror: admin_v2::Mirror) -> Self {
        let look = mirror.look.unwrap_or_default();
        let is_silent = match look.state() {
            MirrorState::Current | MirrorState::Waiting => mirror.is_overdue,
            state => state == MirrorState::Unspecified,
        };
        let (state, problem) = match is_silent {
            true => (MirrorState::Unspecified, "no mirror reports: start `meridian mirror run`".to_owned()),
            false => (look.state(), look.problem),
        };
        Self {
            project: mirror.project,
            environment: mirror.environment,
            source: mirror.format,
            state: state_name(state),
            problem,
            look_age_ms: mirror.look_age_ms,
            overdue: mirror.is_overdue,
            changed_at_ms: mirror.changed_at_ms,
            pin_count: mirror.pin_count,
        }
    }
}

impl Mirror {
    pub(crate) fn problem_line(&self) -> String {
        format!("{}/{}: {}", self.project, self.environment, self.problem)
    }
}

impl View for Mirrors {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.mirrors.is_empty() {
            return writeln!(to, "no mirrors");
        }
        write_table(COLUMNS, &self.mirrors, now_ms, to)?;
        let mut troubled = self.mirrors.iter().filter(|mirror| !mirror.problem.is_empty());
        troubled.try_for_each(|mirror| writeln!(to, "{}", clean(&mirror.problem_line())))
    }
}

pub(super) async fn list(client: &Client, at: Option<&EnvironmentName>) -> Result<Mirrors, Error> {
    let mut request = ListMirrorsRequest::default();
    (request.project, request.environment) = at.map(EnvironmentName::parts).unwrap_or_default();
    Ok(Mirrors { mirrors: client.mirrors(request).await?.mirrors.into_iter().map(Mirror::from).collect() })
}

/// The mirrors that are overdue or paused. Empty if the leader is old or slow.
pub(crate) async fn glance(client: &Client) -> Vec<Mirror> {
    let Ok(Ok(Mirrors { mut mirrors })) = tokio::time::timeout(GLANCE_TIME, list(client, None)).await else {
        return Vec::new();
    };
    mirrors.retain(|mirror| mirror.overdue || mirror.state == state_name(MirrorState::Paused));
    mirrors
}

pub(super) fn state_name(state: MirrorState) -> String {
    match state {
        MirrorState::Unspecified => "silent".to_owned(),
        state => state.as_str_name().trim_start_matches("MIRROR_STATE_").to_lowercase(),
    }
}
