//! What a wait says about the ended stages, so that a finished rollout does not read as a tested one.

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
    pub(crate) fn of(described: &DescribeRolloutsResponse) -> Self {
        let results = described.results.clone();
        // The getter would skip a verdict that this command does not know, and shift the later ones.
        let verdicts: Vec<_> = described
            .verdicts
            .iter()
            .map(|verdict| StageVerdict::try_from(*verdict).unwrap_or_default())
            .collect();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stage_that_was_not_good_gets_a_line() {
        let mut described = DescribeRolloutsResponse::default();
        described.results =
            ["good: 5 clients", "tested nothing: no client", "by\nhand"].map(String::from).into();
        described.verdicts = [StageVerdict::Good, StageVerdict::TestedNothing, StageVerdict::Unspecified]
            .map(i32::from)
            .into();
        let results = Results::of(&described);
        assert_eq!(results.untested_stages, [2]);
        assert_eq!(
            results.after("done".to_owned()),
            "done\nwarning: stage 2 tested nothing: no client\nstage 3 ended with: by\\nhand"
        );
    }
}
