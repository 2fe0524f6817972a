//! The output of `plan` and `drift`.

use std::io::{self, Write};

use meridian_client::proto::admin::Quota;
use meridian_client::proto::config::{self, Format};
use serde::{Deserialize, Serialize};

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
    /// The values of `--accept`, so that approving a plan approves them too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted: Vec<String>,
    pub(crate) changes: Vec<PlannedRelease>,
    #[serde(default)]
    pub(crate) lists: Vec<Difference>,
    pub(crate) limits: Vec<ChangedQuota>,
    /// The number of environments, lists and quotas that match the directory.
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

/// A project whose quota differs from the directory.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChangedQuota {
    pub(crate) project: String,
    /// `None` if the default quota applies.
    pub(crate) now: Option<Quota>,
    pub(crate) directory: Quota,
}

impl ChangedQuota {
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
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.lists.is_empty() && self.limits.is_empty()
    }
}

impl View for Plan {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        for change in &self.changes {
            let PlannedRelease { expect_version, readers: Readers { regions, sdk_keys }, .. } = change;
            let name = change.name();
            match expect_version {
                0 => writeln!(to, "{name}: the first version")?,
                version => writeln!(to, "{name}: version {}, after {version}", version + 1)?,
            }
            let keys = if *sdk_keys == 1 { "key" } else { "keys" };
            writeln!(to, "read with {sdk_keys} SDK {keys} in {}", clean(&regions.join(", ")))?;
            for warning in &change.warnings {
                writeln!(to, "{warning}")?;
            }
            for name in &change.needs {
                let verb = if self.accepted.contains(name) { "has" } else { "needs" };
                writeln!(to, "{verb} --accept {name}")?;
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
        let count = self.changes.len() + self.lists.len() + self.limits.len();
        writeln!(to, "{count} to change, {} as they should be", self.unchanged)
    }
}

#[derive(Serialize)]
pub(crate) struct Drift {
    pub(crate) environments: Vec<Drifted>,
    pub(crate) lists: Vec<Summary>,
    pub(crate) limits: Vec<ChangedQuota>,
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
}

impl Drift {
    pub(crate) fn is_empty(&self) -> bool {
        self.environments.is_empty() && self.lists.is_empty() && self.limits.is_empty()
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
        Self { project: project.to_string(), environment: environment.to_string(), directory_version, since }
    }
}

impl View for Drift {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        for Drifted { project, environment, directory_version, since } in &self.environments {
            match directory_version {
                None => writeln!(to, "{project}/{environment}: what the directory has was never published")?,
                Some(version) => {
                    writeln!(to, "{project}/{environment}: the directory has version {version}; since then")?;
                }
            }
            for release in since {
                writeln!(to, "  {}", release.line(now_ms))?;
            }
        }
        for limit in &self.limits {
            writeln!(to, "{}", limit.text())?;
        }
        for list in &self.lists {
            writeln!(to, "{list}")?;
        }
        let count = self.environments.len() + self.lists.len() + self.limits.len();
        writeln!(to, "{count} changed, {} as they should be", self.unchanged)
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
            accepted: Vec::new(),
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
