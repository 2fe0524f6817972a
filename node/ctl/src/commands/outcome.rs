//! `meridian outcome`: looks up a change by its request id.

use std::io::{self, Write};

use clap::Args;
use meridian_client::{Client, Outcome};
use serde::Serialize;
use uuid::Uuid;

use crate::exit;
use crate::output::{Exit, Output};
use crate::text::{age, clean};
use crate::view::View;

#[derive(Clone, Copy, Debug, Args)]
pub struct OutcomeArgs {
    /// The request id from the error that reported an unknown outcome
    #[arg(value_name = "REQUEST_ID")]
    pub request_id: Uuid,
    /// If the change is undecided, make sure that it never commits
    #[arg(long)]
    pub settle: bool,
}

pub(crate) async fn run(client: &Client, args: OutcomeArgs, output: Output) -> Result<(), Exit> {
    let OutcomeArgs { request_id, settle } = args;
    let outcome = OutcomeView::new(request_id, client.outcome(&request_id.to_string(), settle).await?);
    output.show(&outcome)?;
    if !settle && matches!(outcome.state, State::Abandoned) {
        output.note(crate::error::SETTLED_HINT);
    }
    match outcome.exit_code() {
        exit::OK => Ok(()),
        code => Err(Exit::Code(code)),
    }
}

#[derive(Serialize)]
pub(crate) struct OutcomeView {
    request_id: String,
    #[serde(flatten)]
    state: State,
}

#[derive(Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
enum State {
    Undecided { revision: u64 },
    Done { version: u64, time_ms: u64 },
    Refused { reason: String, message: String },
    Abandoned,
}

impl OutcomeView {
    pub(crate) fn new(request_id: Uuid, answer: Outcome) -> Self {
        let state = match answer {
            Outcome::Undecided { revision } => State::Undecided { revision },
            Outcome::Done { version, time_ms } => State::Done { version, time_ms },
            Outcome::Refused { reason, message } => State::Refused { reason, message },
            Outcome::Abandoned => State::Abandoned,
        };
        Self { request_id: request_id.to_string(), state }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self.state {
            State::Done { .. } => exit::OK,
            State::Refused { .. } | State::Abandoned => exit::FAILED,
            State::Undecided { .. } => exit::OUTCOME_UNKNOWN,
        }
    }
}

impl View for OutcomeView {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Self { request_id, state } = self;
        match state {
            State::Done { version: 0, time_ms } => writeln!(to, "done {}", age(now_ms, *time_ms)),
            State::Done { version, time_ms } => {
                writeln!(to, "done {}, as version {version}", age(now_ms, *time_ms))
            }
            State::Refused { message, .. } => {
                writeln!(to, "refused, nothing was changed: {}", clean(message))
            }
            State::Abandoned => writeln!(to, "not done, and it never will be"),
            State::Undecided { revision } => writeln!(
                to,
                "not decided up to revision {revision}; an attempt that is still on its way may be. Repeat the change with \
                 --request-id {request_id}, or decide that it is never done: meridian outcome {request_id} --settle"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    #[test]
    fn outcome_states_match_golden_and_exit_code() {
        let id = "00000000-0000-0000-0000-000000000007";
        let shown = |answer: Outcome, code: u8, text: &str, json: &str| {
            let outcome = OutcomeView::new(Uuid::from_u128(7), answer);
            assert_eq!(outcome.exit_code(), code, "{text}");
            check(&outcome, &format!("{text}\n"), &format!(r#"{{"request_id":"{id}",{json}}}"#));
        };
        shown(
            Outcome::Done { version: 5, time_ms: NOW_MS - 5_000 },
            exit::OK,
            "done 5s ago, as version 5",
            r#""state":"done","version":5,"time_ms":1727999995000"#,
        );
        shown(
            Outcome::Done { version: 0, time_ms: NOW_MS },
            exit::OK,
            "done now",
            r#""state":"done","version":0,"time_ms":1728000000000"#,
        );
        shown(
            Outcome::Refused { reason: "exists".into(), message: "shop exists".into() },
            exit::FAILED,
            "refused, nothing was changed: shop exists",
            r#""state":"refused","reason":"exists","message":"shop exists""#,
        );
        shown(Outcome::Abandoned, exit::FAILED, "not done, and it never will be", r#""state":"abandoned""#);
        shown(
            Outcome::Undecided { revision: 99 },
            exit::OUTCOME_UNKNOWN,
            &format!(
                "not decided up to revision 99; an attempt that is still on its way may be. Repeat the change with \
                 --request-id {id}, or decide that it is never done: meridian outcome {id} --settle"
            ),
            r#""state":"undecided","revision":99"#,
        );
    }
}
