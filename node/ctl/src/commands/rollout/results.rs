//! What a wait says about the ended stages, so that a finished rollout does not read as a tested one.

use meridian_api::released_texts;
use meridian_client::proto::admin::Rollout;
use meridian_client::proto::admin_v2::{DescribeRolloutsResponse, StageVerdict};
use serde::Serialize;

use crate::text::clean;

#[derive(Clone, Default, Serialize)]
pub(crate) struct Results {
    /// One for each stage that has ended.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    results: Vec<String>,
    /// The numbers of the stages that tested nothing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    untested_stages: Vec<u32>,
    #[serde(skip)]
    verdicts: Vec<StageVerdict>,
}

impl Results {
    /// The results of the version that the request has named.
    pub(crate) fn of(described: &DescribeRolloutsResponse, version: u64) -> Self {
        // An older node has them only in its last rollout.
        let of_last = || {
            let last = described.base.as_ref()?.environments.last()?.rollout.as_ref()?;
            (last.version..=last.newest_version).contains(&version).then(|| ended(last))
        };
        let results = if described.results.is_empty() {
            of_last().unwrap_or_default()
        } else {
            described.results.clone()
        };
        let mut verdicts = Vec::from_iter(described.verdicts());
        if verdicts.len() != results.len() {
            verdicts = results.iter().map(|result| released_texts::stage_verdict(result)).collect();
        }
        let untested = (1..).zip(&verdicts).filter(|(_, verdict)| **verdict == StageVerdict::TestedNothing);
        Self { untested_stages: untested.map(|(stage, _)| stage).collect(), results, verdicts }
    }

    /// Adds a line for each stage that was not good to the line of a wait.
    pub(crate) fn after(&self, mut text: String) -> String {
        for ((stage, result), verdict) in (1u32..).zip(&self.results).zip(&self.verdicts) {
            let line = match verdict {
                StageVerdict::Good => continue,
                StageVerdict::TestedNothing => format!("warning: stage {stage} {result}"),
                _ => format!("stage {stage} ended with: {result}"),
            };
            text = format!("{text}\n{}", clean(&line));
        }
        text
    }
}

fn ended(rollout: &Rollout) -> Vec<String> {
    let is_done = rollout.state() == meridian_client::proto::admin::rollout::State::Done;
    let count = rollout.stage.saturating_sub(u32::from(!is_done));
    rollout.stages.iter().take(count as usize).map(|stage| stage.result.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stage_that_was_not_good_gets_a_line() {
        let mut described = DescribeRolloutsResponse::default();
        described.results =
            ["good: 5 clients", "tested nothing: no client", "by\nhand"].map(String::from).into();
        let results = Results::of(&described, 2);
        assert_eq!(results.untested_stages, [2]);
        assert_eq!(
            results.after("done".to_owned()),
            "done\nwarning: stage 2 tested nothing: no client\nstage 3 ended with: by\\nhand"
        );
    }
}
