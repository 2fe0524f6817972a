//! Plans a ramp from the rules of a flag, for `meridian flag ramp` and for the console (ADR 0062).

mod share;

use meridian_proto::admin_v2::{self, Edit, Objects, Timing, WriteResponse, edit};
use meridian_proto::rule;
use serde_json::Value;

pub use self::share::{Share, ShareError, Users};

/// Why a ramp does not begin. The text follows the flag's id.
#[derive(Debug, thiserror::Error)]
pub enum RampError {
    #[error("picks its users at random, so they would lose it again")]
    Random,
    #[error("is at {0} %, which is above the last step")]
    AboveLastStep(f64),
    #[error("could not be stopped safely: {0}")]
    UnsafeStop(String),
    #[error("could not be stopped, as far as the node confirms")]
    UnconfirmedStop,
    #[error("has the value that the ramp launches as its safe value, so a stop would give it to all users")]
    StopLaunches,
}

pub struct Plan {
    /// Those above the present share.
    pub steps: Vec<f64>,
    pub first: Objects,
    pub timing: Timing,
}

/// A flag with its rules, in the form that nodes give them.
pub struct Ramped<'a> {
    pub id: &'a str,
    pub rules: &'a Value,
    pub share: Share,
}

pub fn are_rising(steps: &[f64]) -> bool {
    !steps.is_empty()
        && steps.iter().all(|step| *step > 0.0 && *step <= 100.0)
        && steps.is_sorted_by(|lower, higher| lower < higher)
}

impl Ramped<'_> {
    pub fn plan(&self, steps: &[f64], bake_ms: u64, check: Option<String>) -> Result<Plan, RampError> {
        let percent = self.share.percent();
        if self.share.is_random() {
            return Err(RampError::Random);
        } else if steps.iter().all(|step| *step < percent) {
            return Err(RampError::AboveLastStep(percent));
        }
        let steps: Vec<_> = steps.iter().copied().filter(|step| *step > percent).collect();
        let mut planned = admin_v2::Ramp::default();
        planned.shares = [percent].into_iter().chain(steps.iter().copied()).collect();
        // A last step that changes nothing lets the one before it be checked.
        if check.is_some() || steps.is_empty() {
            planned.shares.push(steps.last().copied().unwrap_or(percent));
        }
        planned.adjustments =
            planned.shares[2..].iter().map(|it| self.share.adjustment(*it).to_string().into()).collect();
        planned.bake_ms = bake_ms;
        planned.check = check.unwrap_or_default();
        let first = self.with_share(planned.shares[1], false);
        let mut timing = Timing::default();
        timing.ramp = Some(planned);
        Ok(Plan { steps, first, timing })
    }

    /// A flag that has this percentage without a rule for it gets none, unless it may have another one by then.
    pub fn with_share(&self, percent: f64, is_timed: bool) -> Objects {
        let mut edit = Edit::default();
        self.id.clone_into(&mut edit.id);
        edit.content = Some(if self.share.has_stored_rule() {
            edit::Content::Adjust(self.share.adjustment(percent).to_string().into())
        } else if self.share.percent() == percent && !is_timed {
            edit::Content::Rules(self.rules.to_string().into())
        } else {
            edit::Content::Rules(self.share.rules_with(percent).to_string().into())
        });
        let mut objects = Objects::default();
        objects.edits = vec![edit];
        objects
    }

    /// Judges the dry run of a stop, because a failed check must be able to take the flag back.
    pub fn must_be_stoppable(&self, tried: &WriteResponse) -> Result<(), RampError> {
        let doubts = [rule::STOP_UNFORCED, rule::STOP_UNGUARDED, rule::PIN_FULL];
        if let Some(doubt) = tried.warnings.iter().find(|warning| doubts.contains(&warning.rule.as_str())) {
            return Err(RampError::UnsafeStop(doubt.message.clone()));
        }
        let parsed = |json: &str| serde_json::from_str::<Value>(json).ok();
        match tried.stops.first() {
            None => Err(RampError::UnconfirmedStop),
            Some(stop) if parsed(&stop.gives) == parsed(&self.share.launched) => Err(RampError::StopLaunches),
            Some(_) => Ok(()),
        }
    }
}
