//! Identifies the node at an address. This is the only call that needs no node id.

use meridian_proto::raft as proto;
use tonic::Code;

use super::certificate::Certificate;
use super::peer::Peers;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdentifyError {
    /// The peer belongs to another cluster. A retry cannot help.
    #[error("{address}: {why}")]
    Refused { address: String, why: String },
    /// The peer gave no valid response.
    #[error("{address}: {why}")]
    Silent { address: String, why: String },
}

/// Calls `Identify`, and checks the returned id against the peer's certificate.
pub(crate) async fn identify_peer(
    peers: &Peers,
    address: &str,
) -> Result<proto::IdentifyResponse, IdentifyError> {
    Ok(identify(peers, address).await?.0)
}

/// Whether the certificate of the node at this address allows it a vote.
pub(crate) async fn may_vote(peers: &Peers, node_id: u64, address: &str) -> Result<bool, IdentifyError> {
    if !peers.has_learner_authorities() {
        return Ok(true);
    }
    let (answer, certificate) = identify(peers, address).await?;
    Ok(answer.node_id == node_id && certificate.is_some_and(|certificate| certificate.may_vote))
}

/// Like [`identify_peer`], and also returns the certificate.
pub(crate) async fn identify(
    peers: &Peers,
    address: &str,
) -> Result<(proto::IdentifyResponse, Option<Certificate>), IdentifyError> {
    let (mut client, shown) = peers.unidentified(address);
    let address = address.to_owned();
    let within = peers.detector.first_call_timeout();
    match tokio::time::timeout(within, client.identify(proto::IdentifyRequest {})).await {
        Ok(Ok(answer)) => {
            let answer = answer.into_inner();
            match shown.certificate().map_or(Ok(()), |shown| shown.check(peers.cluster_id(), answer.node_id))
            {
                Ok(()) => Ok((answer, shown.certificate())),
                Err(why) => Err(IdentifyError::Silent { address, why }),
            }
        }
        Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
            Err(IdentifyError::Refused { address, why: status.message().to_owned() })
        }
        Ok(Err(status)) => Err(IdentifyError::Silent { address, why: status.message().to_owned() }),
        Err(_) => Err(IdentifyError::Silent { address, why: format!("no answer within {within:?}") }),
    }
}
