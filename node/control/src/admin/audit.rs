//! Lists and verifies the audit log.

use meridian_model::audit::Link;
use meridian_model::state::Directory;
use meridian_model::{Name, Role};
use meridian_proto::admin::{
    self, ListAuditRequest, ListAuditResponse, VerifyAuditRequest, VerifyAuditResponse,
};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use crate::{status, wire};

pub(super) fn list_audit(caller: &Caller, request: &ListAuditRequest) -> Result<ListAuditResponse, Status> {
    let project = Some(&request.project).filter(|project| !project.is_empty());
    let project = project.map(|project| lookup::name("project", project)).transpose()?;
    let limit = super::page_size(request.limit);
    let view = caller.view()?;
    let is_shown =
        |sequence, link: &Link| is_shown(caller, &view.directory, project.as_ref(), sequence, link);
    let records = page(&view.directory, request.after_sequence, limit, is_shown);
    Ok(ListAuditResponse { records, last_sequence: view.directory.audit_head().sequence })
}

/// Whether the caller may read a record, and it is one of this project, if they have named any.
pub(super) fn is_shown(
    caller: &Caller,
    directory: &Directory,
    project: Option<&Name>,
    sequence: u64,
    link: &Link,
) -> bool {
    match link.project().ok().and_then(|name| name.parse::<Name>().ok()) {
        Some(name) => {
            project.is_none_or(|wanted| *wanted == name)
                && (caller.sees(&name) || caller.sees_within(&name) && sees_subject(caller, &name, link))
                && sequence >= first_sequence(caller, directory, &name)
        }
        None => project.is_none() && caller.operator.may(Role::Admin, None),
    }
}

/// The first record of a project that the caller may read. A purged project of the same name may have belonged to
/// another team.
pub(super) fn first_sequence(caller: &Caller, directory: &Directory, project: &Name) -> u64 {
    match directory.project(project) {
        Some(known) if !caller.operator.reads_whole_cluster() => known.first_audit_sequence,
        Some(_) | None => 0,
    }
}

/// Whether a record is about an environment that the caller may read.
fn sees_subject(caller: &Caller, project: &Name, link: &Link) -> bool {
    let subject = link.record().map(|record| record.subject).unwrap_or_default();
    subject.split_once('/').is_some_and(|(_, environment)| caller.sees_named(project, environment))
}

pub(super) async fn verify_audit(
    caller: &Caller,
    request: &VerifyAuditRequest,
) -> Result<VerifyAuditResponse, Status> {
    let verified = caller.handle().verify_audit(request.at_sequence).await;
    let verdict = verified.map_err(|error| status::read(&error))?;
    Ok(VerifyAuditResponse {
        node: caller.handle().node_id(),
        first_sequence: verdict.first_sequence,
        last_sequence: verdict.last_sequence,
        hash: verdict.hash.map(hex::encode).unwrap_or_default(),
        problem: verdict.problem.map(|problem| problem.to_string()).unwrap_or_default(),
    })
}

/// Returns the visible records after a sequence number, or else the newest ones. Oldest first.
fn page(
    directory: &Directory,
    after_sequence: Option<u64>,
    limit: usize,
    is_shown: impl Fn(u64, &Link) -> bool,
) -> Vec<admin::AuditRecord> {
    // Filters before decoding, because a page may skip nearly all records.
    let shown = |(sequence, link): (u64, &Link)| {
        let record = is_shown(sequence, link).then(|| link.record())?.ok()?;
        Some(wire::audit_record(&record, &link.hash()))
    };
    match after_sequence {
        Some(after) => directory.audit(after).filter_map(shown).take(limit).collect(),
        None => {
            let mut newest_first: Vec<_> = directory.audit(0).rev().filter_map(shown).take(limit).collect();
            newest_first.reverse();
            newest_first
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::Shop;

    #[test]
    fn audit_page_has_newest_records_or_those_after_sequence() {
        let mut shop = Shop::default();
        for project in ["shop", "blog"] {
            shop.project(project);
        }
        for environment in ["a", "b", "c"] {
            shop.environment("shop", environment);
            shop.environment("blog", environment);
        }
        let directory = shop.directory();
        let check = |after, limit, expected: &[u64]| {
            let page = page(&directory, after, limit, |_, link| link.project().unwrap() == "shop");
            let sequences: Vec<u64> = page.iter().map(|record| record.sequence).collect();
            assert_eq!(sequences, expected, "after {after:?}, limit {limit}");
        };
        check(None, 2, &[5, 7]);
        check(None, 10, &[1, 3, 5, 7]);
        check(Some(0), 2, &[1, 3]);
        check(Some(3), 10, &[5, 7]);
        check(Some(7), 10, &[]);
        check(Some(u64::MAX), 10, &[]);
    }
}
