//! Names the settings in which voters differ, and the members that list a retired first token.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::fleet::{FirstTokens, TokenPrefix};
use meridian_proto::admin::Diagnosis;
use meridian_replication::{NodeReport, NodeStatus};
use meridian_serve::config::shared::BACKUP_URL;
use meridian_serve::observability::diagnosis::{Subject, list};

pub(super) fn diagnoses(reports: &[NodeReport], first_tokens: &FirstTokens) -> Vec<Diagnosis> {
    let answers = reports.iter().filter_map(|report| Some((report, report.status.as_ref().ok()?)));
    // Learners may face the internet with lists of their own. An older voter tells nothing.
    let voters: Vec<_> =
        answers.clone().filter(|(it, status)| it.voter && !status.shared_settings.is_empty()).collect();
    // The checks of hosts name different timers.
    let keys = voters
        .iter()
        .flat_map(|(_, status)| status.shared_settings.keys())
        .filter(|key| !key.starts_with("raft."));
    let differences = keys.collect::<BTreeSet<_>>().into_iter().filter_map(|key| difference(key, &voters));
    differences.chain(answers.filter_map(|(_, status)| stray_token(status, first_tokens))).collect()
}

fn difference(key: &str, voters: &[(&NodeReport, &NodeStatus)]) -> Option<Diagnosis> {
    let digest = |status: &NodeStatus| status.shared_settings.get(key).map(|setting| setting.digest);
    let differ = |(one, its): &(&NodeReport, &NodeStatus), (other, others): &(&NodeReport, &NodeStatus)| {
        if key == BACKUP_URL && one.member.region != other.member.region {
            digest(its).is_some() != digest(others).is_some()
        } else {
            digest(its) != digest(others)
        }
    };
    if !voters.iter().any(|one| voters.iter().any(|other| differ(one, other))) {
        return None;
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (report, status) in voters {
        groups.entry(digest(status)).or_default().push(report.node_id);
    }
    let mut groups: Vec<_> = groups.into_values().map(|ids| format!("node {}", list(&ids))).collect();
    groups.sort();
    Some(Subject::Configuration.warning(
        format!("{key} differs between {}", groups.join(" and ")),
        "give all voters the same value, because any of them can become the leader, and restart those that you change",
    ))
}

fn stray_token(status: &NodeStatus, first_tokens: &FirstTokens) -> Option<Diagnosis> {
    let mut listed = status.settings.iter().flat_map(|it| &it.operator_tokens).copied().map(TokenPrefix);
    let retired = listed.find(|token| first_tokens.is_retired(*token))?;
    Some(Subject::Configuration.warning(
        format!("node {} lists the retired first token {retired}, so its file is out of date", status.node_id),
        "give it the auth.operator_token_sha256 of the voters, compare its other settings too, and restart it",
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::admin_v2::SharedSetting;

    use super::super::tests::answered;
    use super::*;

    /// Each voter has a region, and the digest of its value, where 0 stands for none.
    fn seen(key: &str, voters: &[(&str, u64)]) -> Vec<String> {
        let reports = (1..).zip(voters).map(|(id, (region, digest))| {
            let mut report = answered(id, Some(1), 3, 90);
            report.member.region = (*region).to_owned();
            let settings = &mut report.status.as_mut().unwrap().shared_settings;
            settings.insert("auth.hide_names".to_owned(), SharedSetting::default());
            if *digest > 0 {
                settings.entry(key.to_owned()).or_default().digest = *digest;
            }
            report
        });
        diagnoses(&reports.collect::<Vec<_>>(), &FirstTokens::default())
            .into_iter()
            .map(|it| it.seen)
            .collect()
    }

    #[test]
    fn only_the_destination_of_backups_may_differ_between_regions() {
        assert_eq!(
            seen("backup.keep", &[("a", 1), ("b", 2)]),
            ["backup.keep differs between node 1 and node 2"]
        );
        assert_eq!(seen(BACKUP_URL, &[("a", 1), ("b", 2)]), [""; 0]);
        assert_eq!(seen(BACKUP_URL, &[("a", 1), ("a", 2)]).len(), 1);
        assert_eq!(seen(BACKUP_URL, &[("a", 1), ("b", 0)]).len(), 1);
    }
}
