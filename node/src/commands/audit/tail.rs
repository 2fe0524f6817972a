//! `meridian audit tail`: prints the newest audit records, and optionally follows new ones.
//!
//! The cursor passes a change only after the script has taken it. So the script gets each one in order, and at least once.

mod change;
mod cursor;

use std::time::Duration;

use meridian_client::{Client, Error};
use meridian_ctl::{Global, OutputFormat, exit, interrupted, script, warn};
use meridian_proto::admin::{AuditRecord, ListAuditRequest, ListAuditResponse};
use meridian_proto::text::{pad, utc};
use serde_json::{Value, json};
use tokio::time::sleep;

use self::change::Change;
use self::cursor::Cursor;
use super::{AuditError, Tail, show};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a failed script doubles up to this, because chats limit their senders.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// The largest page that a node returns.
const PAGE_SIZE: u32 = 1_000;

/// Returns the exit code.
pub(super) async fn run(global: &Global, command: Tail) -> Result<u8, AuditError> {
    let project = command.project.clone().unwrap_or_default();
    let saved = command.cursor.as_deref().map(|path| Cursor::load(path, &project));
    let saved = saved.transpose().map_err(AuditError::Local)?.flatten();
    let reader = Reader { client: global.client().await?, command, project, format: global.output };
    // Dropping the reader's future kills a script that is under way.
    tokio::select! {
        ended = reader.read(saved) => ended.map(|()| exit::OK),
        code = interrupted(), if reader.command.run.is_some() => Ok(code),
    }
}

struct Reader {
    client: Client,
    command: Tail,
    project: String,
    format: OutputFormat,
}

impl Reader {
    async fn read(&self, saved: Option<Cursor>) -> Result<(), AuditError> {
        if self.format == OutputFormat::Text {
            show(&heading())?;
        }
        if !self.command.follow && self.command.cursor.is_none() {
            let (mut cursor, records) = self.newest().await?;
            self.warn_of_unknown_project(&cursor).await;
            return self.handle(&records, &mut cursor).await;
        }
        let mut cursor = match saved {
            Some(saved) => saved,
            None => self.newest().await?.0,
        };
        self.warn_of_unknown_project(&cursor).await;
        // Before the first script, because a second start would otherwise begin at later records.
        self.save(&cursor)?;
        let mut scanned = None;
        loop {
            match self.catch_up(&mut cursor, scanned).await {
                ended if !self.command.follow => return ended.map(drop),
                Ok(last) => scanned = Some(last),
                // Keeps following while nodes restart.
                Err(AuditError::Cluster(error)) if is_transient(&error) => {
                    scanned = None;
                    warn(&format!("no records for now: {error}"), self.format);
                }
                Err(end) => return Err(end),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// It is not an error, because the project may be created later. A cursor that has moved has found the project's records.
    async fn warn_of_unknown_project(&self, cursor: &Cursor) {
        let project = &self.project;
        if !project.is_empty()
            && cursor.sequence == 0
            && self.client.projects().await.is_ok_and(|all| all.iter().all(|it| it.name != *project))
        {
            warn(&format!("this token sees no project {project}: see `meridian project list`"), self.format);
        }
    }

    /// The newest records, and the position before them.
    async fn newest(&self) -> Result<(Cursor, Vec<AuditRecord>), Error> {
        let limit = self.command.limit;
        let mut records = self.list(None, (limit + 1).min(PAGE_SIZE)).await?.records;
        let cursor = if records.len() > limit as usize {
            Cursor::after(&records.remove(0))
        } else {
            records.first().map(Cursor::before).unwrap_or_default()
        };
        Ok((cursor, records))
    }

    /// Handles all records after the cursor. Returns the number of the cluster's last record, which is the next `scanned`.
    async fn catch_up(&self, cursor: &mut Cursor, scanned: Option<u64>) -> Result<u64, AuditError> {
        // Spares the node a search through the records of other projects.
        if let Some(scanned) = scanned {
            let news = self.list(Some(scanned), 1).await?;
            if news.last_sequence == scanned {
                return Ok(scanned);
            }
        }
        loop {
            // The page begins with the cursor's own record, which shows that the node has the same history.
            let overlap = usize::from(!cursor.hash.is_empty());
            let page = self.list(Some(cursor.sequence.saturating_sub(overlap as u64)), PAGE_SIZE).await?;
            if page.last_sequence < cursor.sequence {
                // A node that only lags has no record from after the cursor's time.
                if self
                    .list(None, 1)
                    .await?
                    .records
                    .iter()
                    .all(|it| it.sequence >= cursor.sequence || it.time_ms <= cursor.time_ms)
                {
                    return Ok(page.last_sequence);
                }
            } else if overlap == 0 || page.records.first().is_some_and(|first| first.hash == cursor.hash) {
                self.handle(&page.records[overlap..], cursor).await?;
                if page.records.len() < PAGE_SIZE as usize {
                    return Ok(page.last_sequence);
                }
                continue;
            }
            self.bridge_gap(cursor).await?;
        }
    }

    /// Tells of a lost position, and moves the cursor to the last record before its time.
    async fn bridge_gap(&self, cursor: &mut Cursor) -> Result<(), AuditError> {
        let mut found = Cursor::default();
        loop {
            let page = self.list(Some(found.sequence), PAGE_SIZE).await?.records;
            let Some(last) = page.iter().take_while(|record| record.time_ms < cursor.time_ms).last() else {
                break;
            };
            found = Cursor::after(last);
        }
        let text = format!(
            "changes may be missing or undone, because the audit log no longer has record {} of {}: the cluster has dropped \
             old records, or was restored",
            cursor.sequence,
            utc(cursor.time_ms)
        );
        warn(&text, self.format);
        let gap = AuditRecord {
            sequence: cursor.sequence,
            time_ms: cursor.time_ms,
            action: "gap".to_owned(),
            ..AuditRecord::default()
        };
        self.hand_over(&gap, &Change { descriptions: Vec::new(), summary: String::new(), text }).await?;
        *cursor = found;
        self.save(cursor)
    }

    async fn handle(&self, records: &[AuditRecord], cursor: &mut Cursor) -> Result<(), AuditError> {
        let has_script = self.command.run.is_some();
        let mut has_history = true;
        for (count, record) in (1..).zip(records) {
            let release = if has_history { change::release(&self.client, record).await } else { Ok(None) };
            let release = match release {
                Ok(release) => release,
                Err(error) if has_script && is_transient(&error) => return Err(error.into()),
                // The record matters more than its description.
                Err(error) => {
                    has_history = !is_transient(&error);
                    None
                }
            };
            let change = Change::of(record, release);
            if let Some(change) = &change {
                self.hand_over(record, change).await?;
            }
            show(&match (self.format, &change) {
                (OutputFormat::Text, Some(change)) if !change.summary.is_empty() => {
                    format!("{}  {}", line(record), escape(&change.summary))
                }
                (OutputFormat::Text, _) => line(record),
                (OutputFormat::Json, Some(change)) => json_of_change(record, change),
                (OutputFormat::Json, None) => json_line(record),
            })?;
            *cursor = Cursor::after(record);
            if has_script && change.is_some() || count == records.len() {
                self.save(cursor)?;
            }
        }
        Ok(())
    }

    /// No exit code skips a change, because most programs end with 1 when their peer is down.
    async fn hand_over(&self, record: &AuditRecord, change: &Change) -> Result<(), AuditError> {
        let Some(command) = &self.command.run else { return Ok(()) };
        let text = escape(&change.text);
        let json = json_of_change(record, change);
        let mut pause = POLL_INTERVAL;
        while let Err(why) = script::hand_over(command, &text, &json, self.command.run_timeout).await {
            let message = format!("record {} waits, because the script {why}", record.sequence);
            if !self.command.follow {
                return Err(AuditError::Local(message));
            }
            warn(&message, self.format);
            sleep(pause).await;
            pause = MAX_PAUSE.min(2 * pause);
        }
        Ok(())
    }

    async fn list(&self, after_sequence: Option<u64>, limit: u32) -> Result<ListAuditResponse, Error> {
        self.client
            .list_audit(ListAuditRequest { limit, after_sequence, project: self.project.clone() })
            .await
    }

    fn save(&self, cursor: &Cursor) -> Result<(), AuditError> {
        let Some(path) = &self.command.cursor else { return Ok(()) };
        cursor.save(path, &self.project).map_err(AuditError::Local)
    }
}

fn is_transient(error: &Error) -> bool {
    matches!(error, Error::Unavailable { .. } | Error::Busy { .. } | Error::Stale { .. })
}

/// Uses fixed widths, because lines are printed as they arrive.
fn columns([number, time, who, what, subject, version]: [&str; 6], outcome: &str) -> String {
    let (who, subject) = (pad(who, 34), pad(subject, 20));
    format!("{number:<6}  {time:<23}  {who}  {what:<18}  {subject}  {version:<7}  {outcome}")
}

pub(crate) fn heading() -> String {
    columns(["NO.", "TIME", "WHO", "WHAT", "TO WHAT", "VERSION"], "OUTCOME")
}

pub(crate) fn line(record: &AuditRecord) -> String {
    let who = match record.origin.as_str() {
        "" => record.actor.clone(),
        origin => format!("{} from {origin}", record.actor),
    };
    let version = match (record.before_version, record.after_version) {
        (Some(before), Some(after)) if before != after => format!("{before}->{after}"),
        (Some(before), _) => before.to_string(),
        (None, _) => "-".to_owned(),
    };
    let outcome = match record.detail.as_str() {
        "" => record.outcome.clone(),
        detail => format!("{}  ({detail})", record.outcome),
    };
    let (number, time) = (record.sequence.to_string(), utc(record.time_ms).to_string());
    escape(&columns([&number, &time, &who, &record.action, &record.subject, &version], &outcome))
}

/// Escapes control, zero-width and bidirectional characters, so that a record cannot manipulate the terminal.
fn escape(text: &str) -> String {
    let is_unsafe = |c: char| {
        c.is_control()
            || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    };
    let shown = |c: char| if is_unsafe(c) { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(shown).collect()
}

pub(crate) fn json_line(record: &AuditRecord) -> String {
    fields(record).to_string()
}

fn json_of_change(record: &AuditRecord, change: &Change) -> String {
    let mut fields = fields(record);
    fields["changes"] = json!(change.descriptions);
    fields["text"] = escape(&change.text).into();
    fields.to_string()
}

fn fields(record: &AuditRecord) -> Value {
    let AuditRecord { sequence, time_ms, actor, origin, action, project, subject, .. } = record;
    let AuditRecord { before_version, after_version, outcome, detail, request_id, hash, .. } = record;
    json!({
        "sequence": sequence,
        "time_ms": time_ms,
        "actor": actor,
        "origin": origin,
        "action": action,
        "project": project,
        "subject": subject,
        "before_version": before_version,
        "after_version": after_version,
        "outcome": outcome,
        "detail": detail,
        "request_id": request_id,
        "hash": hash,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> AuditRecord {
        AuditRecord {
            sequence: 12,
            time_ms: 1_709_251_199_999,
            actor: "ada".into(),
            origin: "192.0.2.1:4711".into(),
            action: "publish".into(),
            project: "shop".into(),
            subject: "shop/live".into(),
            before_version: Some(3),
            after_version: Some(4),
            outcome: "done".into(),
            detail: "sha256 44136f; why\u{1b}[2J".into(),
            request_id: "67e55044-10b1-426f-9247-bb680e5fe0c8".into(),
            hash: "ab".into(),
        }
    }

    #[test]
    fn audit_record_prints_as_one_escaped_line() {
        let line_of = |record: &AuditRecord| line(record).split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            line_of(&record()),
            "12 2024-02-29 23:59:59 UTC ada from 192.0.2.1:4711 publish shop/live 3->4 done (sha256 44136f; why\\u{1b}[2J)"
        );
        let refused = AuditRecord {
            after_version: Some(3),
            origin: String::new(),
            detail: "\n\u{202e}".into(),
            ..record()
        };
        assert_eq!(
            line_of(&refused),
            "12 2024-02-29 23:59:59 UTC ada publish shop/live 3 done (\\n\\u{202e})"
        );
        assert_eq!(line(&refused).find("publish"), heading().find("WHAT"));
        assert!(!json_line(&record()).contains('\n'));
    }

    #[test]
    fn audit_tail_retries_only_transient_errors() {
        let message = String::new;
        assert!(is_transient(&Error::Unavailable { message: message() }));
        assert!(!is_transient(&Error::PermissionDenied { message: message() }));
    }
}
