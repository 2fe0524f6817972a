//! The output of `plan` and `drift`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use meridian_client::proto::admin::Quota;
use meridian_client::proto::config::{self, Format};
use serde::{Deserialize, Serialize};

use super::by_hand::ChangedByHand;
use super::overrides::Overrides;
use super::policies::PolicyChanges;
use crate::commands::history::Release;
use crate::commands::id_lists::difference::{Difference, Summary};
use crate::commands::quota::describe;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::text::clean;
use crate::view::View;

/// The JSON form is also the input of `apply --plan`, so it includes the documents.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) cluster_id: String,
    /// The message for each new release.
    pub(crate) message: String,
    #[serde(flatten)]
    pub(crate) overrides: Overrides,
    pub(crate) changes: Vec<PlannedRelease>,
    #[serde(default)]
    pub(crate) lists: Vec<Difference>,
    pub(crate) limits: Vec<ChangedQuota>,
    #[serde(flatten)]
    pub(crate) rollouts: PolicyChanges,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) on_its_way: Vec<OnItsWay>,
    /// The number of environments, lists, quotas and policies that match the directory.
    pub(crate) unchanged: usize,
}

/// An environment that differs from the directory.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PlannedRelease {
    pub(crate) project: String,
    pub(crate) environment: String,
    /// The newest version at planning time, or 0. The release is published only on top of it.
    pub(crate) expect_version: u64,
    #[serde(with = "crate::format")]
    pub(crate) format: DocumentFormat,
    /// The current format, if it changes.
    pub(crate) format_now: Option<String>,
    /// The values of `--accept` that this change needs. Plans from older versions lack this field.
    #[serde(default)]
    pub(crate) needs: Vec<String>,
    /// The policy that the release follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stages: Option<String>,
    /// The rollout that has to end first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) waits_for: Option<String>,
    /// Why this document was taken away before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reverted: Option<String>,
    /// The changes of objects that the document undoes. Absent if there was none since the last `apply`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) changed_by_hand: Option<Vec<ChangedByHand>>,
    /// SHA-256 of the document.
    pub(crate) digest: String,
    pub(crate) document: String,
    /// Makes a repeated `apply` publish only once.
    pub(crate) request_id: String,
    pub(crate) readers: Readers,
    /// Unified; empty where only the layout or the order of keys differ, or nothing but the format.
    pub(crate) diff: String,
    pub(crate) warnings: Vec<String>,
}

/// An environment whose running rollout has the directory's document.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OnItsWay {
    pub(crate) project: String,
    pub(crate) environment: String,
    pub(crate) rollout: String,
    /// Objects were changed in the middle of the rollout, and the file lacks that.
    pub(crate) changed_by_hand: bool,
}

impl OnItsWay {
    pub(super) fn text(&self) -> String {
        let lacks =
            if self.changed_by_hand { "; the file lacks a change by hand: see `meridian drift`" } else { "" };
        format!("{}/{}: on its way as {}{lacks}", self.project, self.environment, clean(&self.rollout))
    }
}

/// A project whose quota differs from the directory.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChangedQuota {
    pub(crate) project: String,
    /// `None` if the default quota applies.
    pub(crate) now: Option<Quota>,
    pub(crate) directory: Quota,
}

impl ChangedQuota {
    /// Returns the quotas that differ from the directory, and the number that match.
    pub(super) fn between(
        cluster: &BTreeMap<String, Quota>,
        limits: Vec<(String, Quota)>,
    ) -> (Vec<Self>, usize) {
        let count = limits.len();
        let changed = limits.into_iter().filter_map(|(project, directory)| {
            let now = cluster.get(&project).copied();
            (now != Some(directory)).then_some(Self { project, now, directory })
        });
        let changed: Vec<_> = changed.collect();
        let kept = count - changed.len();
        (changed, kept)
    }

    fn text(&self) -> String {
        let now = self.now.map_or_else(|| "the common one".to_owned(), describe);
        format!("limit of {}: {}; now {now}", self.project, describe(self.directory))
    }
}

/// The reach of a release.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Readers {
    pub(crate) regions: Vec<String>,
    pub(crate) sdk_keys: usize,
}

impl PlannedRelease {
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.project, self.environment)
    }
}

impl Plan {
    pub(crate) fn count(&self) -> usize {
        self.changes.len() + self.lists.len() + self.limits.len() + self.rollouts.count()
    }
}

impl View for Plan {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let verb = |is_given| if is_given { "has" } else { "needs" };
        self.rollouts.text(to)?;
        for change in &self.changes {
            let PlannedRelease { expect_version, readers: Readers { regions, sdk_keys }, .. } = change;
            let name = change.name();
            match expect_version {
                0 => writeln!(to, "{name}: the first version")?,
                version => writeln!(to, "{name}: version {}, after {version}", version + 1)?,
            }
            let keys = if *sdk_keys == 1 { "key" } else { "keys" };
            writeln!(to, "read with {sdk_keys} SDK {keys} in {}", clean(&regions.join(", ")))?;
            if let Some(stages) = &change.stages {
                writeln!(to, "follows {}", clean(stages))?;
            }
            if let Some(rollout) = &change.waits_for {
                writeln!(to, "waits for the rollout of {}", clean(rollout))?;
            }
            if let Some(why) = &change.reverted {
                writeln!(to, "this document was {}\n{} --again", clean(why), verb(self.overrides.again))?;
            }
            for object in change.changed_by_hand.iter().flatten() {
                let verb = verb(object.is_in(&self.overrides.over));
                writeln!(to, "{object}, and the file undoes that\n{verb} --over {}", clean(&object.id))?;
            }
            for warning in &change.warnings {
                writeln!(to, "{warning}")?;
            }
            match self.overrides.missing(&change.needs) {
                Some(flags) => writeln!(to, "needs {flags}")?,
                None if change.needs.is_empty() => {}
                None => writeln!(to, "has --accept {}", change.needs.join(","))?,
            }
            match change.diff.as_str() {
                "" if !change.needs.is_empty() => {}
                "" => writeln!(to, "(only layout or order of keys differ)")?,
                diff => to.write_all(diff.as_bytes())?,
            }
            writeln!(to)?;
        }
        for limit in &self.limits {
            writeln!(to, "{}", limit.text())?;
        }
        for Difference { summary, .. } in &self.lists {
            let advice = if summary.removes_most() { " (apply it with --accept removed)" } else { "" };
            writeln!(to, "{summary}{advice}")?;
        }
        for release in &self.on_its_way {
            writeln!(to, "{}", release.text())?;
        }
        writeln!(to, "{} to change, {} as they should be", self.count(), self.unchanged)
    }
}

#[derive(Serialize)]
pub(crate) struct Drift {
    pub(crate) environments: Vec<Drifted>,
    pub(crate) lists: Vec<Summary>,
    pub(crate) limits: Vec<ChangedQuota>,
    #[serde(flatten)]
    pub(crate) rollouts: PolicyChanges,
    pub(crate) unchanged: usize,
}

#[derive(Serialize)]
pub(crate) struct Drifted {
    project: String,
    environment: String,
    /// The newest version that matches the directory, if any.
    directory_version: Option<u64>,
    /// The later releases, newest first.
    since: Vec<Release>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reverted: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) changed_by_hand: Vec<ChangedByHand>,
}

impl Drift {
    pub(crate) fn count(&self) -> usize {
        self.environments.len() + self.lists.len() + self.limits.len() + self.rollouts.count()
    }
}

impl Drifted {
    /// Finds the directory's document in a history that is sorted newest first.
    pub(crate) fn new(
        named: &EnvironmentName,
        digest: &str,
        format: DocumentFormat,
        history: Vec<config::Release>,
    ) -> Self {
        let place = history
            .iter()
            .position(|release| release.digest == digest && release.format() == Format::from(format));
        let directory_version = place.map(|place| history[place].version);
        let since = history.into_iter().take(place.unwrap_or(0)).map(Release::from).collect();
        let EnvironmentName { project, environment } = named;
        Self {
            project: project.to_string(),
            environment: environment.to_string(),
            directory_version,
            since,
            reverted: None,
            changed_by_hand: Vec::new(),
        }
    }
}

impl View for Drift {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        for Drifted { project, environment, directory_version, since, reverted, changed_by_hand } in
            &self.environments
        {
            match directory_version {
                None => writeln!(to, "{project}/{environment}: what the directory has was never published")?,
                Some(version) => {
                    writeln!(to, "{project}/{environment}: the directory has version {version}; since then")?;
                }
            }
            for release in since {
                writeln!(to, "  {}", release.line(now_ms))?;
            }
            if let Some(why) = reverted {
                writeln!(to, "  the directory's document was {}", clean(why))?;
            }
            for object in changed_by_hand {
                writeln!(to, "  {object}")?;
            }
        }
        for limit in &self.limits {
            writeln!(to, "{}", limit.text())?;
        }
        for list in &self.lists {
            writeln!(to, "{list}")?;
        }
        self.rollouts.text(to)?;
        writeln!(to, "{} changed, {} as they should be", self.count(), self.unchanged)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    fn quota(requests_per_second: u32) -> Quota {
        Quota { requests_per_second: requests_per_second.into(), burst: 9 }
    }

    fn limit(now: Option<Quota>) -> ChangedQuota {
        ChangedQuota { project: "shop".into(), now, directory: quota(5) }
    }

    #[test]
    fn plan_matches_golden_and_round_trips() {
        let change = |environment: &str, expect_version, needs: Option<&str>, diff: &str| PlannedRelease {
            project: "shop".into(),
            environment: environment.into(),
            expect_version,
            format: DocumentFormat::Json,
            format_now: needs.map(|_| "statsig".into()),
            needs: Vec::from_iter(needs.map(str::to_owned)),
            stages: None,
            waits_for: None,
            reverted: None,
            changed_by_hand: None,
            digest: "9f86".into(),
            document: "[ ]".into(),
            request_id: "r".into(),
            readers: Readers { regions: vec!["a".into(), "b".into()], sdk_keys: 1 },
            diff: diff.into(),
            warnings: vec!["warning: $: odd".into()],
        };
        let plan = Plan {
            cluster_id: "acme".into(),
            message: "why".into(),
            overrides: Overrides::default(),
            rollouts: PolicyChanges::default(),
            on_its_way: Vec::new(),
            changes: vec![
                change("live", 41, None, ""),
                change("next", 7, Some("format"), ""),
                change("test", 0, None, "--- a\n+++ b\n"),
            ],
            lists: Vec::new(),
            limits: vec![limit(None)],
            unchanged: 7,
        };
        let json = concat!(
            r#"{"cluster_id":"acme","message":"why","changes":["#,
            r#"{"project":"shop","environment":"live","expect_version":41,"format":"json","format_now":null,"needs":[],"digest":"9f86","document":"[ ]","request_id":"r","readers":{"regions":["a","b"],"sdk_keys":1},"diff":"","warnings":["warning: $: odd"]},"#,
            r#"{"project":"shop","environment":"next","expect_version":7,"format":"json","format_now":"statsig","needs":["format"],"digest":"9f86","document":"[ ]","request_id":"r","readers":{"regions":["a","b"],"sdk_keys":1},"diff":"","warnings":["warning: $: odd"]},"#,
            r#"{"project":"shop","environment":"test","expect_version":0,"format":"json","format_now":null,"needs":[],"digest":"9f86","document":"[ ]","request_id":"r","readers":{"regions":["a","b"],"sdk_keys":1},"diff":"--- a\n+++ b\n","warnings":["warning: $: odd"]}],"#,
            r#""lists":[],"limits":[{"project":"shop","now":null,"directory":{"requests_per_second":5.0,"burst":9}}],"unchanged":7}"#,
        );
        check(
            &plan,
            "shop/live: version 42, after 41\n\
             read with 1 SDK key in a, b\n\
             warning: $: odd\n\
             (only layout or order of keys differ)\n\
             \n\
             shop/next: version 8, after 7\n\
             read with 1 SDK key in a, b\n\
             warning: $: odd\n\
             needs --accept format\n\
             \n\
             shop/test: the first version\n\
             read with 1 SDK key in a, b\n\
             warning: $: odd\n\
             --- a\n\
             +++ b\n\
             \n\
             limit of shop: 5 requests a second, 9 at once, on each node; now the common one\n\
             4 to change, 7 as they should be\n",
            json,
        );
        let read: Plan = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), json);
        let earlier = json.replace(r#""format_now":null,"needs":[],"#, "");
        assert!(serde_json::from_str::<Plan>(&earlier).is_ok(), "a plan of an earlier version");
    }

    #[test]
    fn drift_lists_later_releases() {
        let release = |version, digest: &str| config::Release {
            version,
            digest: digest.into(),
            format: config::Format::Json.into(),
            size_bytes: 2,
            author: "ann".into(),
            message: "by hand".into(),
            time_ms: NOW_MS - 5_000,
            rollback_of: 0,
        };
        let history = || vec![release(3, "cc"), release(2, "bb"), release(1, "aa"), release(0, "bb")];
        let drifted =
            |name: &str, digest, format| Drifted::new(&name.parse().unwrap(), digest, format, history());
        let drift = Drift {
            environments: vec![
                drifted("shop/live", "bb", DocumentFormat::Json),
                drifted("shop/test", "cc", DocumentFormat::Flagd),
            ],
            lists: Vec::new(),
            limits: vec![limit(Some(quota(6)))],
            rollouts: PolicyChanges::default(),
            unchanged: 1,
        };
        check(
            &drift,
            "shop/live: the directory has version 2; since then\n  \
               version 3 (json, 2 B, cc), published 5s ago by ann: by hand\n\
             shop/test: what the directory has was never published\n\
             limit of shop: 5 requests a second, 9 at once, on each node; now 6 requests a second, 9 at once, on each node\n\
             3 changed, 1 as they should be\n",
            r#"{"environments":[{"project":"shop","environment":"live","directory_version":2,"since":[{"version":3,"digest":"cc","format":"json","size_bytes":2,"author":"ann","message":"by hand","time_ms":1727999995000,"rollback_of":0}]},{"project":"shop","environment":"test","directory_version":null,"since":[]}],"lists":[],"limits":[{"project":"shop","now":{"requests_per_second":6.0,"burst":9},"directory":{"requests_per_second":5.0,"burst":9}}],"unchanged":1}"#,
        );
    }
}
