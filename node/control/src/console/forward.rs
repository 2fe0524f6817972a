//! Forwards the changes of the console. The node is their client, because a browser or a webhook does not outlast an election.

use std::time::Duration;

use axum::http::Extensions;
use meridian_client::{Client, Error, Secret, with_details};
use meridian_proto::admin::Refusal;
use meridian_serve::auth;
use tonic::{Code, Status};

use crate::admin::Admin;
use crate::forwarder::Behalf;
use crate::status;

/// Covers several elections.
const DEADLINE: Duration = Duration::from_secs(10);

/// A node without a quorum still tries the other voters, because only its peer links may be cut. It does not wait for
/// an election.
const DEADLINE_WITHOUT_QUORUM: Duration = Duration::from_secs(3);

/// Makes a client of the voters, for one change of the request with these extensions.
pub(super) async fn client(
    admin: &Admin,
    from: &Extensions,
    token: Option<Secret>,
) -> Result<Client, Status> {
    let handle = admin.handle();
    let (mut voters, leader) = (handle.members(), handle.leader());
    let has_quorum = handle.lost_quorum().is_none();
    voters.retain(|listed| listed.voter && (has_quorum || listed.node_id != handle.node_id()));
    voters.sort_by_key(|listed| Some(listed.node_id) != leader);
    let addresses = voters.into_iter().map(|listed| listed.member.grpc_address).collect();
    let behalf = Behalf { address: auth::origin(from), token };
    let deadline = if has_quorum { DEADLINE } else { DEADLINE_WITHOUT_QUORUM };
    admin.forwarder.client(addresses, behalf, deadline).await.map_err(|error| into_status(error, None))
}

/// Awaits a call of a [`client`]. A refusal keeps the leader's code and advice.
pub(super) async fn call<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Status> {
    with_details(call).await.map_err(|failed| {
        status::with_advice(into_status(failed.error, failed.code), failed.advice.unwrap_or_default())
    })
}

fn into_status(error: Error, code: Option<Code>) -> Status {
    let text = error.to_string();
    match error {
        Error::Refused { reason, findings, current_version, .. } => {
            let code = code.unwrap_or(Code::FailedPrecondition);
            status::refused(code, text, Refusal { reason, findings, current_version })
        }
        Error::NotFound { reason, .. } => {
            status::refused(Code::NotFound, text, Refusal { reason, ..Default::default() })
        }
        Error::Invalid { .. } => Status::invalid_argument(text),
        Error::Unauthenticated { .. } => Status::unauthenticated(text),
        Error::PermissionDenied { .. } => Status::permission_denied(text),
        Error::Busy { .. } | Error::Unavailable { .. } | Error::Stale { .. } => Status::unavailable(text),
        Error::Unknown { .. }
        | Error::MaybeDone { .. }
        | Error::CutShort { .. }
        | Error::Malformed { .. } => Status::deadline_exceeded(text),
        Error::Handshake { .. } | Error::Options(_) | Error::Tls(_) => Status::unavailable(format!(
            "this node cannot pass the change on, so send it to the leader's admin port: {text}"
        )),
    }
}
