//! The states of mirrors, for `meridian mirror status` and `meridian status`.

use std::io::{self, Write};

use meridian_client::proto::admin_v2::{self, ListMirrorsRequest, MirrorState};
use meridian_client::{Client, Error};
use serde::Serialize;

use crate::commands::environments::glance_time;
use crate::names::EnvironmentName;
use crate::table::{Column, write_table};
use crate::text::{age, clean};
use crate::view::View;

/// Longer than a mirror waits for a silent source, because it then reports that itself.
const MAX_LATENESS_MS: u64 = 20_000;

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
        let silence = silence(&mirror);
        let look = mirror.look.unwrap_or_default();
        let (state, problem) = match silence {
            Some(problem) => (MirrorState::Unspecified, problem.to_owned()),
            None => (look.state(), look.problem),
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

/// Why the last report says nothing about the present. A report of a problem stays, because it names the cause.
fn silence(mirror: &admin_v2::Mirror) -> Option<&'static str> {
    let look = mirror.look.clone().unwrap_or_default();
    let lateness_ms = mirror.look_age_ms.unwrap_or_default().saturating_sub(look.interval_ms);
    let is_late = look.interval_ms > 0 && lateness_ms > look.duration_ms.saturating_add(MAX_LATENESS_MS);
    match look.state() {
        MirrorState::Unspecified | MirrorState::Current | MirrorState::Waiting if mirror.is_overdue => {
            Some("no mirror reports: start `meridian mirror run`")
        }
        MirrorState::Unspecified => Some(
            "this leader has had no report yet: wait for the mirror's next poll, or start `meridian mirror run`",
        ),
        MirrorState::Current | MirrorState::Waiting if is_late => Some(
            "the mirror has missed a poll: check that `meridian mirror run` runs and reaches the cluster",
        ),
        _ => None,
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

/// The mirrors that are overdue or paused. Empty if the leader is slow or does not answer.
pub(crate) async fn glance(client: &Client) -> Vec<Mirror> {
    let Ok(Ok(Mirrors { mut mirrors })) = tokio::time::timeout(glance_time(client), list(client, None)).await
    else {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirror_that_misses_a_poll_is_silent() {
        for (state, interval_ms, age_ms, expected) in [
            (MirrorState::Current, 10_000, 29_000, "current"),
            (MirrorState::Current, 10_000, 31_000, "silent"),
            (MirrorState::Waiting, 10_000, 31_000, "silent"),
            (MirrorState::Current, 120_000, 130_000, "current"),
            // `--once` promises no further poll.
            (MirrorState::Current, 0, 130_000, "current"),
            (MirrorState::Failing, 10_000, 60_000, "failing"),
        ] {
            let mut look = admin_v2::Look::default();
            look.set_state(state);
            look.interval_ms = interval_ms;
            let mut mirror = admin_v2::Mirror::default();
            mirror.look = Some(look);
            mirror.look_age_ms = Some(age_ms);
            assert_eq!(Mirror::from(mirror).state, expected, "{state:?} after {age_ms} ms");
        }
    }
}
