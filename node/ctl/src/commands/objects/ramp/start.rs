//! Plans the steps of a ramp, and refuses one that could not finish, or could not stop its flag.

use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self, Mode, Objects, Timing, WriteRequest, WriteResponse};
use meridian_client::proto::rule;
use meridian_client::{Client, with_details};
use serde_json::Value;

use super::{Flag, Ramp};
use crate::commands::objects::change::with_hint;
use crate::commands::operators::{self, is_publisher_of};
use crate::commands::queue::check::stop_request;
use crate::commands::write;
use crate::error::{CommandError, Kind};
use crate::flags::{Retry, or_empty};
use crate::text::{millis, now_ms, shell_word, time_left};

/// The check of a ramp that its own command runs.
const OWN_CHECK: &str = "own-script";

const REFUSED: &str = "the ramp does not begin";

pub(super) struct Start {
    /// Those above the present share.
    pub(super) steps: Vec<f64>,
    pub(super) first: Objects,
    pub(super) timing: Timing,
}

impl Start {
    pub(super) fn request(&self, ramp: &Ramp, flag: &Flag) -> WriteRequest {
        let mut options = ramp.terms.options(flag.version);
        options.timing = Some(self.timing.clone());
        // A stop or a switch since the flag was read is then a conflict.
        options.automatic = true;
        write::request(&ramp.environment, What::Objects(self.first.clone()), options, &Retry::default())
    }
}

pub(super) fn plan(ramp: &Ramp, flag: &Flag) -> Result<Start, CommandError> {
    steps(ramp, flag).map_err(|error| error.about(REFUSED))
}

pub(super) async fn check(
    client: &Client,
    ramp: &Ramp,
    flag: &Flag,
    start: &Start,
) -> Result<(), CommandError> {
    check_token(client, ramp, flag, start).await.map_err(|error| error.about(REFUSED))?;
    check_stop(client, ramp, flag).await.map_err(|error| error.about(REFUSED))
}

fn steps(ramp: &Ramp, flag: &Flag) -> Result<Start, CommandError> {
    let at = &ramp.environment;
    let id = shell_word(&flag.id);
    let share = flag.share(at)?;
    let percent = share.percent();
    if let Some(why) = flag.why_inactive(at, 0.0) {
        return Err(CommandError::local(why));
    }
    if share.is_random() {
        return Err(CommandError::local(format!(
            "{id} picks its users at random, so they would lose it again"
        ))
        .hint("give its strategy another stickiness"));
    }
    if ramp.steps.iter().all(|step| *step < percent) {
        return Err(CommandError::local(format!("{id} is at {percent} %, which is above the last step"))
            .hint(format!("{} lowers it", flag.ramp_to_zero(at))));
    }
    let steps: Vec<_> = ramp.steps.iter().copied().filter(|step| *step > percent).collect();
    let mut planned = admin_v2::Ramp::default();
    planned.shares = [percent].into_iter().chain(steps.iter().copied()).collect();
    // A last step that changes nothing lets the one before it be checked.
    if !ramp.unchecked || steps.is_empty() {
        planned.shares.push(steps.last().copied().unwrap_or(percent));
    }
    planned.adjustments =
        planned.shares[2..].iter().map(|it| share.adjustment(*it).to_string().into()).collect();
    planned.bake_ms = ramp.bake.map_or(0, millis);
    planned.check = if ramp.run.is_some() { OWN_CHECK.to_owned() } else { or_empty(ramp.require.as_ref()) };
    let first = flag.with_share(at, planned.shares[1], false)?;
    let mut timing = Timing::default();
    timing.ramp = Some(planned);
    Ok(Start { steps, first, timing })
}

/// A ramp outlasts its author's token, but a check that cannot report would leave the flag without a guard.
async fn check_token(client: &Client, ramp: &Ramp, flag: &Flag, start: &Start) -> Result<(), CommandError> {
    let at = &ramp.environment;
    let operator = operators::own(client).await?;
    // A dry run also passes for a reader.
    if !is_publisher_of(&operator, at) {
        return Err(CommandError::new(Kind::NotAllowed, format!("it needs a publisher of {at}")));
    }
    let tried = dry_run(client, ramp, start.request(ramp, flag)).await?;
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
    let id = &flag.id;
    let tried = dry_run(client, ramp, stop_request(&ramp.environment, id, "dry run")).await?;
    let doubts = [rule::STOP_UNFORCED, rule::STOP_UNGUARDED, rule::PIN_FULL];
    if let Some(doubt) = tried.warnings.iter().find(|warning| doubts.contains(&warning.rule.as_str())) {
        return Err(CommandError::local(format!("stopping {id} would not be safe: {}", doubt.message)));
    }
    let parsed = |json: &str| serde_json::from_str::<Value>(json).ok();
    let launched = parsed(&flag.share(&ramp.environment)?.launched);
    match tried.stops.first() {
        None => Err(CommandError::local(format!("the node does not confirm that it can stop {id}"))),
        Some(stop) if parsed(&stop.gives) == launched => Err(CommandError::local(format!(
            "stopping {id} would give all users the value that the ramp launches"
        ))
        .hint("set its meridianSafeValue to the other value")),
        Some(_) => Ok(()),
    }
}

async fn dry_run(
    client: &Client,
    ramp: &Ramp,
    mut request: WriteRequest,
) -> Result<WriteResponse, CommandError> {
    request.options.get_or_insert_default().set_mode(Mode::DryRun);
    with_details(client.write(request)).await.map_err(|error| with_hint(*error, &ramp.environment, true))
}
