//! `meridian history` and `meridian flag history`: releases, with their origins where the cluster has recorded them.

use std::io::{self, Write};
use std::time::Duration;

use meridian_api::views::Entry;
use meridian_client::proto::admin::GetObjectsRequest;
use meridian_client::proto::admin_v2::HistoryRequest;
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::Instant;

use super::MAX_PAGE_RELEASES;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{clean, short, size, utc};
use crate::view::View;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) async fn run(
    client: &Client,
    at: &EnvironmentName,
    limit: u32,
    output: Output,
) -> Result<(), Exit> {
    output.show(&fetch(client, at, None, limit, output).await?)
}

pub(crate) async fn of_object(
    client: &Client,
    at: &EnvironmentName,
    id: String,
    limit: u32,
    output: Output,
) -> Result<(), Exit> {
    let history = fetch(client, at, Some(id.clone()), limit, output).await?;
    if history.releases.is_empty() {
        // Tells a misspelt name from an object whose last change is no longer kept.
        let (project, environment) = at.parts();
        client.get_objects(GetObjectsRequest { project, environment, version: 0, ids: vec![id] }).await?;
    }
    output.show(&history)
}

/// Follows the pages. One may be empty although more follow.
async fn fetch(
    client: &Client,
    at: &EnvironmentName,
    id: Option<String>,
    limit: u32,
    output: Output,
) -> Result<History, Error> {
    let mut history = History { id, releases: Vec::new() };
    let mut request = HistoryRequest::default();
    (request.project, request.environment) = at.parts();
    request.with_words = true;
    request.with_descriptions = true;
    let mut noted = Instant::now();
    loop {
        let missing = limit.saturating_sub(history.releases.len() as u32);
        request.limit = missing.min(MAX_PAGE_RELEASES);
        request.object = history.id.clone().unwrap_or_default();
        let page = client.history(request.clone()).await?;
        history.id = history.id.and(Some(page.id));
        history.releases.extend(page.entries.into_iter().take(missing as usize).map(Entry::from));
        if page.next_before_version == 0 && history.id.is_some() && page.oldest_version > 1 {
            output.note(&format!("versions before {} are not kept", page.oldest_version));
        }
        if page.next_before_version == 0 || history.releases.len() as u32 >= limit {
            return Ok(history);
        }
        request.before_version = page.next_before_version;
        if noted.elapsed() >= PROGRESS_INTERVAL {
            output.note(&format!("read back to version {}", page.next_before_version));
            noted = Instant::now();
        }
    }
}

#[derive(Serialize)]
struct History {
    /// The object that the releases changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    releases: Vec<Entry>,
}

fn remark(entry: &Entry) -> String {
    let remark = super::remark(&entry.release);
    if entry.reason.is_empty() || entry.release.message.contains(&entry.reason) {
        return remark;
    }
    format!("{remark} (reason: {})", clean(&entry.reason)).trim_start().to_owned()
}

impl View for History {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let mut columns: Vec<Column<Entry>> = vec![
            ("VERSION", |it, _| it.release.version.to_string()),
            ("PUBLISHED", |it, _| utc(it.release.time_ms)),
            ("AUTHOR", |it, _| it.release.author.clone()),
        ];
        match &self.id {
            Some(id) if self.releases.is_empty() => {
                return writeln!(to, "no kept version changed {}", clean(id));
            }
            Some(_) => columns
                .push(("CHANGE", |it, _| if it.action.is_empty() { &it.change } else { &it.action }.clone())),
            None => {
                columns.push(("FORMAT", |it, _| it.release.format.into()));
                columns.push(("SIZE", |it, _| size(it.release.size_bytes)));
                columns.push(("DIGEST", |it, _| short(&it.release.digest).into()));
            }
        }
        if self.releases.iter().any(|entry| !entry.after.is_empty()) {
            columns.push(("USERS GET", |it, _| it.after.clone()));
        }
        if self.releases.iter().any(|entry| entry.origin.is_some()) {
            columns.push(("ORIGIN", |it, _| it.origin.as_deref().unwrap_or("-").to_owned()));
        }
        columns.push(("MESSAGE", |it, _| remark(it)));
        if self.releases.iter().any(|entry| !entry.descriptions.is_empty()) {
            columns.push(("DESCRIPTION", |it, _| it.changes()));
        }
        write_table(&columns, &self.releases, now_ms, to)
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin_v2::{HistoryEntry, Origin};

    use super::*;
    use crate::commands::history::tests::release;
    use crate::view::OutputFormat;
    use crate::view::golden::{check, written};

    #[test]
    fn history_matches_golden() {
        let entry = |release| {
            let mut entry = HistoryEntry::default();
            entry.release = Some(release);
            Entry::from(entry)
        };
        check(
            &History { id: None, releases: vec![entry(release(2, 1, "broke\n")), entry(release(1, 0, ""))] },
            "VERSION  PUBLISHED                AUTHOR  FORMAT   SIZE    DIGEST        MESSAGE\n\
             2        2024-10-03 23:59:55 UTC  alice   statsig  430 KB  9f86d081884c  broke\\n (rollback to 1)\n\
             1        2024-10-03 23:59:55 UTC  alice   statsig  430 KB  9f86d081884c\n",
            r#"{"releases":[{"version":2,"digest":"9f86d081884c7d659a2feaa0c55ad015","format":"statsig","size_bytes":430000,"author":"alice","message":"broke\n","time_ms":1727999995000,"rollback_of":1},{"version":1,"digest":"9f86d081884c7d659a2feaa0c55ad015","format":"statsig","size_bytes":430000,"author":"alice","message":"","time_ms":1727999995000,"rollback_of":0}]}"#,
        );
    }

    #[test]
    fn history_of_object_shows_change_and_origin() {
        let entry = |version, origin, change: &str, message| {
            let mut entry = HistoryEntry::default();
            entry.release = Some(release(version, 0, message));
            entry.set_origin(origin);
            entry.change = change.to_owned();
            entry.reason = if change == "off" { "charges twice".to_owned() } else { String::new() };
            Entry::from(entry)
        };
        let releases =
            vec![entry(43, Origin::Objects, "off", "INC-812"), entry(7, Origin::Unspecified, "added", "")];
        assert_eq!(
            written(&History { id: Some("gate/checkout".into()), releases }, OutputFormat::Text),
            "VERSION  PUBLISHED                AUTHOR  CHANGE  ORIGIN   MESSAGE\n\
             43       2024-10-03 23:59:55 UTC  alice   off     objects  INC-812 (reason: charges twice)\n\
             7        2024-10-03 23:59:55 UTC  alice   added   -\n"
        );
    }
}
