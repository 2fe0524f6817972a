//! `meridian history` and `meridian diff`, and the form in which all commands print a release.

mod entries;

use std::io::{self, Write};

use meridian_api::views::Release;
use meridian_client::proto::admin::{GetReleaseRequest, ListReleasesRequest};
use meridian_client::proto::config;
use meridian_client::{Client, Error, StoredRelease};
use serde::Serialize;

use super::gitops::diff::unified;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{age, clean, short, size, utc};
use crate::view::View;

pub(crate) use entries::{of_object, run};

const MAX_PAGE_RELEASES: u32 = 1_000;

pub(super) async fn release(
    client: &Client,
    name: &EnvironmentName,
    version: u64,
) -> Result<StoredRelease, Error> {
    let (project, environment) = name.parts();
    client.release(GetReleaseRequest { project, environment, version }).await
}

/// Fetches the newest releases, page by page.
pub(crate) async fn releases(
    client: &Client,
    name: &EnvironmentName,
    limit: u32,
) -> Result<Vec<config::Release>, Error> {
    let mut releases = Vec::new();
    let mut before_version = 0;
    loop {
        let missing = limit.saturating_sub(releases.len() as u32);
        let (project, environment) = name.parts();
        let message = ListReleasesRequest {
            project,
            environment,
            limit: missing.min(MAX_PAGE_RELEASES),
            before_version,
        };
        let page = client.releases(message).await?;
        let is_last = page.next_before_version == 0 || page.releases.is_empty();
        releases.extend(page.releases.into_iter().take(missing as usize));
        if is_last || releases.len() as u32 >= limit {
            return Ok(releases);
        }
        before_version = page.next_before_version;
    }
}

pub(crate) async fn diff(
    client: &Client,
    environment: &EnvironmentName,
    from: u64,
    to: u64,
    output: Output,
) -> Result<(), Exit> {
    let (from, to) = tokio::try_join!(release(client, environment, from), release(client, environment, to))?;
    let diff = Diff::between(environment, &from, &to);
    if let Some(note) = diff.note() {
        output.note(note);
    }
    output.show(&diff)
}

/// The message, and what it restored.
fn remark(release: &Release) -> String {
    let message = clean(&release.message);
    match (release.rollback_of, message.is_empty()) {
        (0, _) => message.into_owned(),
        (version, true) => format!("(rollback to {version})"),
        (version, false) => format!("{message} (rollback to {version})"),
    }
}

pub(super) fn summary(release: &Release) -> String {
    format!("{}, {}, {}", release.format, size(release.size_bytes), short(&release.digest))
}

pub(super) fn line(release: &Release, now_ms: u64) -> String {
    let Release { version, time_ms, author, .. } = release;
    let published = format!("{} ({}) by {}", utc(*time_ms), age(now_ms, *time_ms), clean(author));
    let line =
        format!("version {version} ({}), published {published}: {}", summary(release), remark(release));
    line.trim_end_matches(": ").to_owned()
}

#[derive(Serialize)]
pub(crate) struct Diff {
    from: u64,
    to: u64,
    /// Whether both are the same bytes.
    identical: bool,
    /// Unified; empty also where only layout, key order or the spelling of numbers differ.
    diff: String,
}

impl Diff {
    pub(crate) fn between(named: &EnvironmentName, from: &StoredRelease, to: &StoredRelease) -> Self {
        let header = |release: &config::Release| format!("{named} version {}", release.version);
        let format = DocumentFormat::from_proto(to.release.format);
        let diff =
            unified(format, (&header(&from.release), &from.document), (&header(&to.release), &to.document));
        Self {
            from: from.release.version,
            to: to.release.version,
            identical: from.document == to.document,
            diff,
        }
    }

    /// Explains an empty diff.
    pub(crate) fn note(&self) -> Option<&'static str> {
        match (self.diff.is_empty(), self.identical) {
            (false, _) => None,
            (true, true) => Some("the documents are identical"),
            (true, false) => {
                Some("the documents differ only in layout, key order or the spelling of numbers")
            }
        }
    }
}

impl View for Diff {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(self.diff.as_bytes())
    }
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    pub(crate) fn release(version: u64, rollback_of: u64, message: &str) -> config::Release {
        config::Release {
            version,
            digest: "9f86d081884c7d659a2feaa0c55ad015".into(),
            format: config::Format::Statsig.into(),
            size_bytes: 430_000,
            author: "alice".into(),
            message: message.into(),
            time_ms: NOW_MS - 5_000,
            rollback_of,
        }
    }

    pub(crate) fn stored(version: u64, document: &str) -> StoredRelease {
        StoredRelease { release: release(version, 0, ""), document: document.to_owned().into() }
    }

    #[test]
    fn diff_ignores_layout_and_key_order() {
        let between =
            |from, to| Diff::between(&"shop/live".parse().unwrap(), &stored(1, from), &stored(2, to));
        check(
            &between(r#"{"a":1,"b":[true]}"#, r#"{"b":[true],"a":2}"#),
            "--- shop/live version 1\n+++ shop/live version 2\n@@ -1,5 +1,5 @@\n {\n-  \"a\": 1,\n+  \"a\": 2,\n   \"b\": [\n     true\n   ]\n",
            r#"{"from":1,"to":2,"identical":false,"diff":"--- shop/live version 1\n+++ shop/live version 2\n@@ -1,5 +1,5 @@\n {\n-  \"a\": 1,\n+  \"a\": 2,\n   \"b\": [\n     true\n   ]\n"}"#,
        );
        assert_eq!(between("{}", "{}").note(), Some("the documents are identical"));
        assert!(between("{}", "{ }").note().unwrap().contains("layout"));
        assert_eq!(between("1", "2").note(), None);
        assert!(between("not json", "{}").diff.contains("-not json"));
    }
}
