//! Refuses a ramp that could not finish, or could not stop its flag. Dry runs let the nodes judge each step and the stop.

use meridian_client::proto::admin_v2::{Mode, Origin, WhenBusy, WriteRequest, WriteResponse};
use meridian_client::proto::rule;
use meridian_client::with_details;
use serde_json::Value;

use super::climb::Plan;
use super::launch::{OnCluster, is_staged};
use crate::commands::objects::change::with_hint;
use crate::commands::operators::is_publisher_of;
use crate::error::{CommandError, Kind};
use crate::text::{millis, now_ms, shell_word, time_left};

/// Returns the steps that are left.
pub(super) async fn check(launch: &OnCluster<'_>, plan: &Plan<'_>) -> Result<Vec<f64>, CommandError> {
    let refused = |error: CommandError| error.about("the ramp does not begin");
    let steps = steps_left(launch, plan).map_err(refused)?;
    check_steps(launch, plan, &steps).await.map_err(refused)?;
    check_stop(launch).await.map_err(refused)?;
    Ok(steps)
}

fn steps_left(launch: &OnCluster<'_>, plan: &Plan<'_>) -> Result<Vec<f64>, CommandError> {
    let at = &launch.ramp.environment;
    let flag = &launch.flag;
    let id = shell_word(&flag.id);
    let share = flag.share(at)?;
    let percent = share.percent();
    if flag.source != Origin::Unspecified {
        let owner = if flag.source == Origin::Mirror { "a mirror" } else { "`meridian apply`" };
        return Err(CommandError::local(format!("{owner} owns the flags of {at}"))
            .hint("raise the percentage at the source, and let an alert stop the flag"));
    }
    if let Some(why) = flag.why_inactive(at, 0.0) {
        return Err(CommandError::local(why));
    }
    if share.is_random() {
        return Err(CommandError::local(format!(
            "{id} picks its users at random, so they would lose it again"
        ))
        .hint("give its strategy another stickiness"));
    }
    if plan.steps.iter().all(|step| *step < percent) {
        return Err(CommandError::local(format!("{id} is at {percent} %, which is above the last step"))
            .hint(format!("{} lowers it", flag.ramp_to_zero(at))));
    }
    Ok(plan.steps.iter().copied().filter(|step| *step > percent).collect())
}

async fn check_steps(launch: &OnCluster<'_>, plan: &Plan<'_>, steps: &[f64]) -> Result<(), CommandError> {
    let at = &launch.ramp.environment;
    // A dry run also passes for a reader.
    if !is_publisher_of(&launch.operator, at) {
        return Err(CommandError::new(Kind::NotAllowed, format!("it needs a publisher of {at}")));
    }
    let mut needed_ms = if launch.flag.share(at)?.percent() > 0.0 { millis(plan.bake) } else { 0 };
    for step in steps {
        let tried = dry_run(launch, launch.step_request(*step)?).await;
        let tried = tried.map_err(|error| error.about(&format!("at {step} %")))?;
        needed_ms += millis(plan.bake) + tried.schedule.map_or(0, |schedule| schedule.blocks_for_ms);
    }
    let expires_at_ms = launch.operator.base.as_ref().and_then(|token| token.expires_at_ms);
    match expires_at_ms.map(|at_ms| at_ms.saturating_sub(now_ms())) {
        Some(left_ms) if left_ms <= needed_ms => {
            let text =
                format!("it takes {}, and the token expires in {}", time_left(needed_ms), time_left(left_ms));
            Err(CommandError::new(Kind::NotAllowed, text)
                .hint("use a token that lasts, or name fewer steps at a time"))
        }
        Some(_) | None => Ok(()),
    }
}

async fn check_stop(launch: &OnCluster<'_>) -> Result<(), CommandError> {
    let id = &launch.flag.id;
    let tried = dry_run(launch, launch.stop_request("dry run")).await?;
    let doubts = [rule::STOP_GUESSED, rule::STOP_UNFORCED, rule::STOP_UNGUARDED, rule::PIN_FULL];
    if let Some(doubt) = tried.warnings.iter().find(|warning| doubts.contains(&warning.rule.as_str())) {
        return Err(CommandError::local(format!("stopping {id} would not be safe: {}", doubt.message)));
    }
    if is_staged(&tried) {
        return Err(CommandError::new(
            Kind::NotAllowed,
            format!("this policy-only token cannot stop {id} immediately"),
        )
        .hint("upgrade the leader, or use a token that may skip the stages"));
    }
    let parsed = |json: &str| serde_json::from_str::<Value>(json).ok();
    let launched = parsed(&launch.flag.share(&launch.ramp.environment)?.launched);
    match tried.stops.first() {
        None => Err(CommandError::local(format!("the node does not confirm that it can stop {id}"))
            .hint("upgrade all nodes, and run `meridian upgrade finish`")),
        Some(stop) if parsed(&stop.gives) == launched => Err(CommandError::local(format!(
            "stopping {id} would give all users the value that the ramp launches"
        ))
        .hint("set its meridianSafeValue to the other value")),
        Some(_) => Ok(()),
    }
}

async fn dry_run(launch: &OnCluster<'_>, mut request: WriteRequest) -> Result<WriteResponse, CommandError> {
    let options = request.options.get_or_insert_default();
    options.set_mode(Mode::DryRun);
    let is_now = options.pace.is_some();
    // A running rollout only delays a step.
    if !is_now {
        options.set_when_busy(WhenBusy::Queue);
    }
    let tried = with_details(launch.client.write(request)).await;
    tried.map_err(|error| with_hint(*error, &launch.ramp.environment, is_now, true))
}
