//! `meridian audit tail`: prints the newest audit records, and optionally follows new ones.

use std::io::{self, Write as _};
use std::time::Duration;

use meridian_client::{Client, Error};
use meridian_ctl::{Global, OutputFormat};
use meridian_proto::admin::{AuditRecord, ListAuditRequest};
use meridian_replication::utc;
use serde_json::json;

use super::{AuditError, Tail, show};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The largest page that a node returns.
const PAGE_SIZE: u32 = 1_000;

pub(super) async fn run(global: &Global, command: Tail) -> Result<(), AuditError> {
    let client = global.client().await?;
    let project = command.project.unwrap_or_default();
    if global.output == OutputFormat::Text {
        show(&heading())?;
    }
    let newest = ListAuditRequest { limit: command.limit, after_sequence: None, project: project.clone() };
    let mut after = page(&client, newest, 0, global.output).await?;
    if !command.follow {
        return Ok(());
    }
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let next =
            ListAuditRequest { limit: PAGE_SIZE, after_sequence: Some(after), project: project.clone() };
        match page(&client, next, after, global.output).await {
            Ok(seen) => after = seen,
            // Keeps following while nodes restart.
            Err(AuditError::Cluster(error)) if is_transient(&error) => {
                let _ = writeln!(io::stderr(), "no records for now: {error}");
            }
            Err(end) => return Err(end),
        }
    }
}

fn is_transient(error: &Error) -> bool {
    matches!(error, Error::Unavailable { .. } | Error::Busy { .. } | Error::Stale { .. })
}

/// Prints one page, and returns the sequence number after which the next page begins.
async fn page(
    client: &Client,
    asked: ListAuditRequest,
    after: u64,
    format: OutputFormat,
) -> Result<u64, AuditError> {
    let limit = asked.limit as usize;
    let answer = client.list_audit(asked).await?;
    for record in &answer.records {
        match format {
            OutputFormat::Text => show(&line(record))?,
            OutputFormat::Json => show(&json_line(record))?,
        }
    }
    let shown = answer.records.last().map_or(after, |record| record.sequence);
    // A short page means that the node scanned up to its newest record, including other projects. A lagging
    // node must not move the position back.
    let seen = if answer.records.len() < limit { answer.last_sequence } else { shown };
    Ok(seen.max(after))
}

/// Uses fixed widths, because lines are printed as they arrive.
fn columns([number, time, who, what, subject, version]: [&str; 6], outcome: &str) -> String {
    format!("{number:<6}  {time:<23}  {who:<34}  {what:<18}  {subject:<20}  {version:<7}  {outcome}")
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
    let (number, time) = (record.sequence.to_string(), utc(record.time_ms));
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
    .to_string()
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
