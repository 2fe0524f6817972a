//! The emergency switches that a write can undo, as `status` shows them.
//!
//! A stop from before state version 5 is one of them, also after `upgrade finish`. In most formats its pin equals that
//! of `flag disable --now`, so both get a note.

use std::io::{self, Write};

use meridian_api::released_texts;
use meridian_api::views::Pin;
use meridian_client::Client;
use meridian_client::proto::admin_v2::{self, Cause, ListEnvironmentsRequest};
use meridian_client::proto::formats::STOPS_STATE_VERSION;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::commands::environments::{Environment, glance_time, write_first};
use crate::commands::pins::Mode;
use crate::text::{age, shell_word};

/// Each environment costs a request. `pin list` shows the pins of further ones.
const MAX_ENVIRONMENTS: usize = 32;

#[derive(Serialize)]
pub(super) struct Switch {
    environment: String,
    #[serde(flatten)]
    pin: Pin,
    #[serde(skip)]
    state_version: u32,
}

/// Oldest first. Leaves out an environment for which no node answers in time.
pub(super) async fn glance(client: &Client, environments: &[Environment]) -> Vec<Switch> {
    // In the mode `warn`, a new stop would not stay either.
    let wanted =
        environments.iter().filter(|it| it.pin_count > it.oldest_stops.len() && it.pin_mode != Mode::Warn);
    let mut asked = JoinSet::new();
    for environment in wanted.take(MAX_ENVIRONMENTS) {
        let mut request = ListEnvironmentsRequest::default();
        request.project.clone_from(&environment.project);
        request.environment.clone_from(&environment.environment);
        asked.spawn(of_environment(client.clone(), environment.name(), request));
    }
    let mut switches: Vec<_> = asked.join_all().await.into_iter().flatten().collect();
    switches.sort_by_key(|switch| switch.pin.time_ms);
    switches
}

pub(super) fn write(switches: &[Switch], now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
    let line = |Switch { environment, pin, state_version }: &Switch| {
        let first =
            if *state_version < STOPS_STATE_VERSION { "`meridian upgrade finish` and then " } else { "" };
        format!(
            "note: a publish can turn on a disabled flag of {environment} ({}): {}; to make it stay, run \
             {first}`meridian flag stop {environment} {} --now --reason TEXT`",
            age(now_ms, pin.time_ms),
            pin.text,
            shell_word(&pin.id)
        )
    };
    write_first(switches.iter().map(line).collect(), "pin list", to)
}

async fn of_environment(client: Client, name: String, request: ListEnvironmentsRequest) -> Vec<Switch> {
    let Ok(Ok(listed)) = timeout(glance_time(&client), client.environments(request)).await else {
        return Vec::new();
    };
    let state_version = listed.state_version;
    let pins = listed.environments.into_iter().flat_map(|environment| environment.pins).filter(is_unguarded);
    pins.map(|pin| Switch { environment: name.clone(), pin: pin.into(), state_version }).collect()
}

fn is_unguarded(pin: &admin_v2::Pin) -> bool {
    pin.cause() == Cause::Off
        && pin.gives.is_empty()
        && (pin.is_emergency || released_texts::is_stop(&pin.summary))
}
