//! Refuses the metadata in which clients up to 0.7.0 could send the options of a write. Ignoring it could send a document to
//! all regions although its sender has named a slow policy.

use tonic::Status;
use tonic::metadata::MetadataMap;

/// Each key, and the fields of `meridian.admin.v2.Options` that take its place.
const OPTIONS: [(&str, &str); 4] = [
    ("meridian-accept", "options.accept"),
    ("meridian-policy-bin", "options.policy"),
    ("meridian-reason-bin", "options.reason"),
    ("meridian-rollout", "options.now, options.again or options.when_busy"),
];

pub(super) fn refuse_options(metadata: &MetadataMap) -> Result<(), Status> {
    match OPTIONS.iter().find(|(key, _)| metadata.contains_key(*key)) {
        None => Ok(()),
        Some((key, fields)) => Err(Status::invalid_argument(format!(
            "the metadata {key} is no longer supported, so nothing was changed: leave it out, and call \
             meridian.admin.v2.AdminService/Write with {fields}"
        ))),
    }
}
