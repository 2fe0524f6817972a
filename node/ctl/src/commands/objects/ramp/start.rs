//! Plans the steps of a ramp, and refuses one that could not finish, or could not stop its flag.

use meridian_api::ramp::{Plan, RampError};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Mode, WriteRequest, WriteResponse};
use meridian_client::{Client, with_details};

use super::{Flag, Ramp};
use crate::commands::objects::change::with_hint;
use crate::commands::operators::{self, is_publisher_of};
use crate::commands::queue::check::stop_request;
use crate::commands::write;
use crate::error::{CommandError, Kind};
use crate::flags::Retry;
use crate::text::{millis, now_ms, shell_word, time_left};

/// The check of a ramp that its own command runs.
const OWN_CHECK: &str = "own-script";

const REFUSED: &str = "the ramp does not begin";

pub(super) fn plan(ramp: &Ramp, flag: &Flag) -> Result<Plan, CommandError> {
    let at = &ramp.environment;
    let ramped = flag.ramped(at).map_err(|error| error.about(REFUSED))?;
    if let Some(why) = flag.why_inactive(at, 0.0) {
        return Err(CommandError::local(why).about(REFUSED));
    }
    let check = match ramp.run {
        Some(_) => Some(OWN_CHECK.to_owned()),
        None => ramp.require.as_ref().map(ToString::to_string),
    };
    let planned = ramped.plan(&ramp.steps, ramp.bake.map_or(0, millis), check);
    planned.map_err(|error| refusal(ramp, flag, &error).about(REFUSED))
}

pub(super) fn request(ramp: &Ramp, flag: &Flag, start: &Plan) -> WriteRequest {
    let mut options = ramp.terms.options(flag.version);
    options.timing = Some(start.timing.clone());
    // A stop or a switch since the flag was read is then a conflict.
    options.automatic = true;
    write::request(&ramp.environment, What::Objects(start.first.clone()), options, &Retry::default())
}

pub(super) async fn check(
    client: &Client,
    ramp: &Ramp,
    flag: &Flag,
    start: &Plan,
) -> Result<(), CommandError> {
    check_token(client, ramp, flag, start).await.map_err(|error| error.about(REFUSED))?;
    check_stop(client, ramp, flag).await.map_err(|error| error.about(REFUSED))
}

fn refusal(ramp: &Ramp, flag: &Flag, error: &RampError) -> CommandError {
    let refusal = CommandError::local(format!("{} {error}", shell_word(&flag.id)));
    match error {
        RampError::Random => refusal.hint("give its strategy another stickiness"),
        RampError::AboveLastStep(_) => {
            refusal.hint(format!("{} lowers it", flag.ramp_to_zero(&ramp.environment)))
        }
        RampError::StopLaunches => refusal.hint("set its meridianSafeValue to the other value"),
        RampError::UnsafeStop(_) | RampError::UnconfirmedStop => refusal,
    }
}

/// A ramp outlasts its author's token, but a check that cannot report would leave the flag without a guard.
async fn check_token(client: &Client, ramp: &Ramp, flag: &Flag, start: &Plan) -> Result<(), CommandError> {
    let at = &ramp.environment;
    let operator = operators::own(client).await?;
    // A dry run also passes for a reader.
    if !is_publisher_of(&operator, at) {
        return Err(CommandError::new(Kind::NotAllowed, format!("it needs a publisher of {at}")));
    }
    let tried = dry_run(client, ramp, request(ramp, flag, start)).await?;
    let (bake_ms, stages_ms) = (ramp.bake.map_or(0, millis), tried.schedule.map_or(0, |it| it.blocks_for_ms));
    let needed_ms = bake_ms + (bake_ms + stages_ms) * start.steps.len() as u64;
    let expires_at_ms = operator.base.and_then(|token| token.expires_at_ms);
    match expires_at_ms.map(|at_ms| at_ms.saturating_sub(now_ms())) {
        Some(left_ms) if ramp.run.is_some() && left_ms <= needed_ms => {
            let text =
                format!("it takes {}, and the token expires in {}", time_left(needed_ms), time_left(left_ms));
            Err(CommandError::new(Kind::NotAllowed, text)
                .hint("use a token that lasts, or --require with `meridian queue check`"))
        }
        Some(_) | None => Ok(()),
    }
}

async fn check_stop(client: &Client, ramp: &Ramp, flag: &Flag) -> Result<(), CommandError> {
    let tried = dry_run(client, ramp, stop_request(&ramp.environment, &flag.id, "dry run")).await?;
    flag.ramped(&ramp.environment)?.must_be_stoppable(&tried).map_err(|error| refusal(ramp, flag, &error))
}

async fn dry_run(
    client: &Client,
    ramp: &Ramp,
    mut request: WriteRequest,
) -> Result<WriteResponse, CommandError> {
    request.options.get_or_insert_default().set_mode(Mode::DryRun);
    with_details(client.write(request)).await.map_err(|error| with_hint(*error, &ramp.environment, true))
}
