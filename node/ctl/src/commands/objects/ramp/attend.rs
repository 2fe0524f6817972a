//! `meridian flag ramp --run`: queues a ramp, and is its check until it ends.

use meridian_api::ramp::Plan;
use meridian_api::views::{QueuedChange, WaitsFor};
use meridian_client::proto::reason;
use meridian_client::{Error, Outcome, with_details};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{Flag, Ramp, start};
use crate::commands::environments;
use crate::commands::objects::change::with_hint;
use crate::commands::queue::check::{Checker, LOOK_INTERVAL, Progress};
use crate::commands::queue::ticket::state_words;
use crate::error::{CommandError, Kind};
use crate::script::Verdict;
use crate::text::{clean, now_ms, shell_word};

pub(super) async fn until_done(
    checker: &Checker<'_>,
    ramp: &Ramp,
    flag: &Flag,
    mut change: QueuedChange,
) -> Result<(), CommandError> {
    let Checker { client, output, .. } = *checker;
    let limit = ramp
        .terms
        .wait
        .requested()
        .and_then(|wait| wait.limit)
        .zip(ramp.bake)
        .map(|(over, bake)| over + bake);
    let mut step_began = Instant::now();
    let mut progress = Progress::default();
    tell(checker, &change);
    loop {
        if let Some(why) = checker.check_if_due(&change, &mut progress).await? {
            return Err(if change.share() == Some(0.0) {
                CommandError::local(why)
            } else {
                stopped(checker, flag, why)
            });
        }
        if let Some(rejection) = progress.rejection.take() {
            give_up(checker, &change, "clients reject the newest version").await;
            return Err(rejection.about("the percentage stays, without a check"));
        }
        sleep(LOOK_INTERVAL).await;
        match queue(checker).await.map(|queue| queue.into_iter().find(|it| it.ticket == change.ticket)) {
            Ok(Some(now)) => {
                if now.steps_done > change.steps_done {
                    step_began = Instant::now();
                }
                if (now.steps_done, now.waits_for) != (change.steps_done, change.waits_for) {
                    tell(checker, &now);
                }
                change = now;
            }
            Ok(None) => match client.outcome(&change.ticket, false).await {
                Ok(Outcome::Done { .. }) => return Ok(()),
                Ok(Outcome::Refused { message, .. }) => return Err(overtaken(checker, flag, message).await),
                // The node that has listed the queue lags.
                Ok(Outcome::Undecided { .. } | Outcome::Abandoned) | Err(_) => {}
            },
            Err(error) if error.is_retryable() => output.warn(&format!("still waiting: {error}")),
            Err(error) => return Err(CommandError::from(error).about("the ramp waits, without a check")),
        }
        if limit.is_some_and(|limit| step_began.elapsed() > limit) {
            let state = state_words(&change, now_ms());
            give_up(checker, &change, "its command has waited too long").await;
            let share = change.share().unwrap_or_default();
            let message = format!("not in time: {} stays at {share} %, without a check", flag.id);
            return Err(CommandError::new(Kind::NotInTime, message)
                .hint(format!("it still {state}; the same command continues from there")));
        }
    }
}

/// Without a majority the entry stays, and makes no step without a pass.
async fn give_up(checker: &Checker<'_>, change: &QueuedChange, why: &str) {
    if let Err(error) = checker.remove(change, why.to_owned()).await {
        checker.output.warn(&format!("the ramp is still in the queue: {}", error.message));
    }
}

fn tell(checker: &Checker<'_>, change: &QueuedChange) {
    let (at, number) = (checker.at, change.number);
    let more = match (&change.why, change.waits_for) {
        (Some(why), _) => format!(", because {why}: `meridian queue resume {at}` lets it go on"),
        (None, WaitsFor::Approval) => format!(": ask a colleague to run `meridian queue show {at} {number}`"),
        (None, _) => String::new(),
    };
    checker.output.note(&clean(&format!("ramp {number} {}{more}", state_words(change, now_ms()))));
}

/// Runs the check first, so that a broken script or a flag that is failing already queues nothing.
pub(super) async fn begin(
    checker: &Checker<'_>,
    ramp: &Ramp,
    flag: &Flag,
    start: &Plan,
) -> Result<QueuedChange, CommandError> {
    let at = checker.at;
    let share = flag.share(at)?.percent();
    match checker.verdict(&flag.id, share).await {
        Verdict::Failed(why) if share > 0.0 => {
            return Err(stopped(checker, flag, checker.stop(&flag.id, share, &why).await?));
        }
        Verdict::Failed(why) | Verdict::Broken(why) => {
            return Err(CommandError::local(format!("the ramp does not begin, because its check {why}")));
        }
        Verdict::Passed | Verdict::NoResult(_) => {}
    }
    let mut request = start::request(ramp, flag, start);
    // One id for all attempts, because an outcome may be unknown.
    request.request_id = Uuid::new_v4().to_string();
    let written = loop {
        match with_details(checker.client.write(request.clone())).await {
            Err(error) if error.error.is_retryable() => {
                checker.output.warn(&format!("still waiting: {}", error.error))
            }
            written => break written,
        }
        sleep(LOOK_INTERVAL).await;
    };
    let written = match written {
        Ok(written) => written,
        Err(error) if matches!(&error.error, Error::Refused { reason, .. } if reason == reason::OBJECT_CONFLICT) =>
        {
            return Err(overtaken(checker, flag, format!("another write has changed {}", flag.id)).await);
        }
        Err(error) => return Err(with_hint(*error, at, true)),
    };
    let Some(change) = written.queued.and_then(|queued| queued.change).map(QueuedChange::from) else {
        return Err(overtaken(checker, flag, "it has left the queue".to_owned()).await);
    };
    Ok(change)
}

/// The ramp that an earlier run of this command has queued.
pub(super) async fn own_entry(
    checker: &Checker<'_>,
    flag: &Flag,
    start: &Plan,
) -> Result<Option<QueuedChange>, Error> {
    Ok(queue(checker).await?.into_iter().find(|change| is_same_ramp(change, flag, start)))
}

fn is_same_ramp(change: &QueuedChange, flag: &Flag, start: &Plan) -> bool {
    change.ramp.as_ref().zip(start.timing.ramp.as_ref()).is_some_and(|(queued, asked)| {
        change.ids == [&*flag.id]
            && (queued.bake_ms, queued.check.as_ref())
                == (asked.bake_ms.next_multiple_of(1_000), Some(&asked.check))
            && queued.shares.ends_with(&asked.shares[1..])
    })
}

async fn queue(checker: &Checker<'_>) -> Result<Vec<QueuedChange>, Error> {
    let mut details = environments::details(checker.client, Some(checker.at), |_| true).await?;
    Ok(details.environments.pop().map(|environment| environment.queue).unwrap_or_default())
}

fn stopped(checker: &Checker<'_>, flag: &Flag, text: String) -> CommandError {
    let at = checker.at;
    CommandError::new(Kind::RolloutEnded, text).reason("stopped").hint(format!(
        "after the correction, run {}, `meridian flag resume {at} {} --queue --wait`, and this command",
        flag.ramp_to_zero(at),
        shell_word(&flag.id)
    ))
}

/// A stop says more about the cause than `why` does.
async fn overtaken(checker: &Checker<'_>, flag: &Flag, why: String) -> CommandError {
    let at = checker.at;
    let why = flag.newest(checker.client, at).await.ok().and_then(|now| now.stop).unwrap_or(why);
    CommandError::new(Kind::RolloutEnded, format!("the ramp ends, because {why}"))
        .reason("superseded")
        .hint(format!("`meridian flag history {at} {}` shows it", shell_word(&flag.id)))
}
