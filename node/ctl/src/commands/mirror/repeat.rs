//! Repeats the syncs of mirrors, and tells what is new.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::Client;
use meridian_client::proto::admin_v2::MirrorState;
use serde::Serialize;
use tokio::task::JoinSet;

use super::source::Source;
use super::status::state_name;
use super::sync::{Memory, Mirror, Outcome};
use crate::commands::follow::Stop;
use crate::error::{CommandError, Kind};
use crate::exit;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::view::line;

/// Each conflict means that another writer has got on.
const MAX_CONFLICTS: usize = 8;

/// The longest delay after failures, in intervals and as a time, whatever the source asks for. A kill switch at a source
/// that is back waits this long.
const MAX_BACKOFF_INTERVALS: u32 = 6;
const MAX_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Serialize)]
struct Report {
    project: String,
    environment: String,
    state: String,
    version: u64,
    released: bool,
    switched_off: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    switched_on: Vec<String>,
    changed_lists: Vec<String>,
}

/// Ends at a signal, or when all mirrors have ended. The exit code is that of the last one which has failed.
pub(super) async fn run(
    client: &Client,
    sources: Vec<(EnvironmentName, Source)>,
    once: bool,
    output: Output,
) -> Result<(), Exit> {
    let mut stop =
        Stop::new().map_err(|error| CommandError::local(format!("cannot handle signals: {error}")))?;
    let mut mirrors = JoinSet::new();
    for (at, source) in sources {
        mirrors.spawn(repeat(
            Mirror { client: client.clone(), at, source: Arc::new(source), memory: Memory::default(), once },
            output,
        ));
    }
    let mut result = Ok(());
    loop {
        let ended = tokio::select! {
            () = stop.requested() => return if once { Err(Exit::Code(exit::FAILED)) } else { Ok(()) },
            ended = mirrors.join_next() => ended,
        };
        match ended {
            None => return result,
            Some(Ok(exit::OK)) => {}
            Some(code) => result = Err(Exit::Code(code.unwrap_or(exit::FAILED))),
        }
    }
}

/// Returns an exit code. After its first sync, a mirror ends only if its environment is no longer mirrored.
async fn repeat(mut mirror: Mirror, output: Output) -> u8 {
    // The error that the operator has seen last. `None` before the first sync.
    let mut told: Option<String> = None;
    let mut warned = Vec::new();
    let mut backoff = mirror.source.interval;
    loop {
        let mut result = mirror.sync().await;
        for _ in 0..MAX_CONFLICTS {
            if !result.as_ref().is_err_and(|error| error.code == Kind::VersionConflict) {
                break;
            }
            result = mirror.sync().await;
        }
        let mut delay = mirror.source.interval;
        let (error, is_final) = match result {
            Ok(mut outcome) => {
                if let Some(retry_after) = outcome.retry_after {
                    // Two mirrors must not meet a recovering source at the same moment.
                    let spread = backoff.mul_f64(0.75 + fastrand::f64() / 4.0);
                    let interval = mirror.source.interval;
                    let longest = (interval * MAX_BACKOFF_INTERVALS).min(MAX_BACKOFF).max(interval);
                    delay = spread.max(retry_after.min(longest));
                    backoff = (backoff * 2).min(longest);
                } else {
                    backoff = delay;
                }
                if !outcome.warnings.is_empty() && outcome.warnings != warned {
                    warned = std::mem::take(&mut outcome.warnings);
                    warned.iter().for_each(|warning| output.note(warning));
                }
                let error = error_of(&mirror.at, &outcome);
                let has_recovered = error.is_none() && told.as_deref() != Some("");
                show(&mirror.at, outcome, has_recovered, output);
                (error, false)
            }
            Err(error) => {
                let may_pass = matches!(
                    error.code,
                    Kind::Unavailable | Kind::Busy | Kind::OutcomeUnknown | Kind::VersionConflict
                );
                let is_final = error.code == Kind::NotFound || told.is_none() && !may_pass;
                (Some(error), is_final)
            }
        };
        let text = error.as_ref().map(|error| error.message.clone()).unwrap_or_default();
        if let Some(error) = &error
            && told.as_ref() != Some(&text)
        {
            output.error(error);
        }
        if mirror.once || is_final {
            return error.map_or(exit::OK, |error| error.exit_code());
        }
        told = Some(text);
        tokio::time::sleep(delay).await;
    }
}

fn error_of(at: &EnvironmentName, Outcome { status, .. }: &Outcome) -> Option<CommandError> {
    let kind = match status.state() {
        MirrorState::Current => return None,
        MirrorState::Waiting | MirrorState::Paused => Kind::VersionConflict,
        MirrorState::Held | MirrorState::Older => Kind::DocumentRefused,
        MirrorState::KeyRefused => Kind::NotAllowed,
        _ => Kind::Unavailable,
    };
    let state = state_name(status.state());
    let subject = format!("{at} ({})", state.replace('_', " "));
    Some(CommandError::new(kind, &*status.problem).reason(&state.replace('_', "-")).about(&subject))
}

/// Prints nothing about a sync that has changed nothing, unless `always`. A closed stdout does not end a mirror.
fn show(at: &EnvironmentName, outcome: Outcome, always: bool, output: Output) {
    let Outcome { status, version, has_released, switched_off, switched_on, changed_lists, .. } = outcome;
    if !always && !has_released && changed_lists.is_empty() {
        return;
    }
    let (project, environment) = at.parts();
    let state = state_name(status.state());
    let report = Report {
        project,
        environment,
        state,
        version,
        released: has_released,
        switched_off,
        switched_on,
        changed_lists,
    };
    let _ = output.show(&line(report, |report, _| {
        let mut text = if report.released {
            format!("published {at} version {version}")
        } else {
            format!("{at} is unchanged at version {version}")
        };
        for (what, names) in [
            ("switched off", &report.switched_off),
            ("switched on", &report.switched_on),
            ("changed lists", &report.changed_lists),
        ] {
            if !names.is_empty() {
                text += &format!("; {what}: {}", names.join(", "));
            }
        }
        text
    }));
}
