//! How many clients have a version. Stops, waits and the console all say it in these words.

use meridian_proto::admin::RolloutProgress;
use meridian_proto::admin_v2::arrival::Verdict;
use meridian_proto::admin_v2::{DescribeRolloutsResponse, ProgressAdditions};
use serde::Serialize;

use super::Unconfirmed;

#[derive(Serialize)]
pub struct ClientCount {
    /// With the missing ones.
    pub clients: u64,
    /// Those that have reported the version, and those that cannot report and were sent it.
    pub updated_clients: u64,
    pub reported_clients: u64,
    pub missing_clients: u64,
    #[serde(skip_serializing_if = "Unconfirmed::is_empty")]
    pub unconfirmed: Unconfirmed,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<String>,
}

impl ClientCount {
    pub fn new(progress: &RolloutProgress, additions: &ProgressAdditions) -> Self {
        Self {
            clients: progress.clients,
            updated_clients: progress.updated_clients,
            reported_clients: additions.reported_clients,
            missing_clients: additions.missing_clients,
            unconfirmed: Unconfirmed::from(progress),
            doubts: additions.doubts.clone(),
        }
    }

    /// `None` if the request has named no version.
    pub fn of(described: &DescribeRolloutsResponse) -> Option<Self> {
        Some(Self::new(described.base.as_ref()?.progress.as_ref()?, described.progress.as_ref()?))
    }

    /// Whether the numbers are all that there is to say.
    pub fn is_certain(&self) -> bool {
        self.unconfirmed.is_empty() && self.doubts.is_empty()
    }

    /// Says which clients have `what`, such as `the stop`. `None` if the nodes know of no client and have no doubt.
    pub fn sentence(&self, what: &str) -> Option<String> {
        self.sentence_with(what, "")
    }

    /// Like [`Self::sentence`], with a percentage if the count is certain.
    pub fn sentence_with_share(&self, what: &str) -> Option<String> {
        // Rounded down, so that 100.0 % means all.
        let per_mille = self.updated_clients.saturating_mul(1_000).checked_div(self.clients).unwrap_or(0);
        self.sentence_with(what, &format!(" ({}.{} %)", per_mille / 10, per_mille % 10))
    }

    fn sentence_with(&self, what: &str, share: &str) -> Option<String> {
        // The nodes cannot tell a client that was cut off from one that was replaced, so the count makes no claim about either.
        let connected = self.clients.saturating_sub(self.missing_clients);
        let updated = self.updated_clients;
        if self.is_certain() && self.clients == 0 {
            return None;
        }
        let share = if self.is_certain() { share } else { "" };
        let count = format!("{updated} of {connected} connected clients{share}");
        let count = match self.reported_clients {
            reported if reported >= updated => format!("{count} have {what}"),
            0 => format!("{what} was sent to {count}"),
            reported => format!("{what} was sent to {count}, and confirmed by {reported} of them"),
        };
        let parts =
            [count].into_iter().chain(self.unconfirmed.sentence("it")).chain(self.doubts.iter().cloned());
        Some(parts.collect::<Vec<_>>().join("; "))
    }
}

pub fn verdict_name(verdict: Verdict) -> String {
    verdict.as_str_name().trim_start_matches("VERDICT_").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reporters_have_a_version_and_a_doubt_takes_the_percentage_away() {
        for (clients, updated_clients, reported, doubt, expected) in [
            (0, 0, 0, None, None),
            (3, 2, 2, None, Some("2 of 3 connected clients (66.6 %) have it")),
            (3, 3, 0, None, Some("it was sent to 3 of 3 connected clients (100.0 %)")),
            (
                3,
                3,
                1,
                None,
                Some("it was sent to 3 of 3 connected clients (100.0 %), and confirmed by 1 of them"),
            ),
            (3, 3, 3, Some("a doubt"), Some("3 of 3 connected clients have it; a doubt")),
        ] {
            let mut additions = ProgressAdditions::default();
            additions.reported_clients = reported;
            additions.doubts.extend(doubt.map(str::to_owned));
            let progress = RolloutProgress { clients, updated_clients, ..RolloutProgress::default() };
            assert_eq!(
                ClientCount::new(&progress, &additions).sentence_with_share("it").as_deref(),
                expected
            );
        }
    }
}
