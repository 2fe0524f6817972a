//! `meridian recover changes`: a retired node's audit records, in the form of `meridian audit tail`.

use anyhow::Context as _;
use meridian_control::audit_record;
use meridian_replication::offline::recovery::Stopped;

use crate::commands::audit::tail::{heading, json_line, line};

pub(super) fn list(stopped: &Stopped, as_json: bool) -> anyhow::Result<String> {
    let mut lines = Vec::from_iter((!as_json).then(heading));
    for link in stopped.unshared_audit() {
        let record = link.record().context("an audit record is damaged: ask another retired node")?;
        let record = audit_record(&record, &link.hash());
        lines.push(if as_json { json_line(&record) } else { line(&record) });
    }
    Ok(lines.join("\n"))
}
