//! The identities of caller and callee in the metadata of every peer call. A call for the wrong cluster, node
//! or incarnation is refused before its body is read.

use tonic::metadata::{Ascii, MetadataKey, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::acceptor::PeerInfo;
use crate::network::drill::PeerGate;
use crate::trace::{self, TRACEPARENT};

const CLUSTER: &str = "meridian-cluster-bin";
const GROUP: &str = "meridian-group";
const FROM: &str = "meridian-from";
const FROM_INCARNATION: &str = "meridian-from-incarnation";
const TO: &str = "meridian-to";
const TO_INCARNATION: &str = "meridian-to-incarnation";

/// How a node refuses a call for an earlier incarnation. Released nodes say it only by these words.
pub const OTHER_DIRECTORY: &str = "was known with another data directory";

/// There is only one Raft group. The id allows for more.
pub(crate) const GROUP_ID: u64 = 1;

#[derive(Clone, Debug)]
pub(crate) struct LocalIdentity {
    pub(crate) cluster_id: String,
    pub(crate) node_id: u64,
    pub(crate) incarnation: [u8; 16],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) node_id: u64,
    pub(crate) incarnation: [u8; 16],
    /// Whether the call names this node's id. Only `Identify` may omit it.
    pub(crate) names_id: bool,
    /// Whether it also names this node's incarnation. Only `Identify` and `Join` may omit it.
    pub(crate) names_incarnation: bool,
}

/// Adds both identities to the calls to one peer.
#[derive(Clone, Debug)]
pub(crate) struct IdentityInterceptor {
    cluster_id: MetadataValue<tonic::metadata::Binary>,
    texts: Vec<(MetadataKey<Ascii>, MetadataValue<Ascii>)>,
    gate: Option<PeerGate>,
}

impl IdentityInterceptor {
    /// See [`Caller`] for the calls that work without `to` or `to_incarnation`.
    pub(crate) fn new(identity: &LocalIdentity, to: Option<u64>, to_incarnation: Option<[u8; 16]>) -> Self {
        let mut texts = vec![
            (GROUP, GROUP_ID.to_string()),
            (FROM, identity.node_id.to_string()),
            (FROM_INCARNATION, hex::encode(identity.incarnation)),
        ];
        texts.extend(to.map(|to| (TO, to.to_string())));
        texts.extend(to_incarnation.map(|incarnation| (TO_INCARNATION, hex::encode(incarnation))));
        let texts = texts
            .into_iter()
            .map(|(key, text)| {
                let value = text.parse().expect("digits are ASCII");
                (MetadataKey::from_static(key), value)
            })
            .collect();
        Self { cluster_id: MetadataValue::from_bytes(identity.cluster_id.as_bytes()), texts, gate: None }
    }

    /// Lets a drill block the calls.
    pub(crate) fn with_gate(self, gate: PeerGate) -> Self {
        Self { gate: Some(gate), ..self }
    }
}

impl Interceptor for IdentityInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(gate) = &self.gate {
            gate.admits(request.extensions().get())?;
        }
        let metadata = request.metadata_mut();
        metadata.insert_bin(CLUSTER, self.cluster_id.clone());
        for (key, value) in &self.texts {
            metadata.insert(key.clone(), value.clone());
        }
        if let Some(traceparent) = trace::outgoing() {
            metadata.insert(TRACEPARENT, traceparent);
        }
        Ok(request)
    }
}

/// Checks incoming calls and leaves the [`Caller`] in their extensions.
#[derive(Clone, Debug)]
pub(crate) struct IdentityCheck {
    identity: LocalIdentity,
    /// Whether callers must present a certificate.
    requires_certificate: bool,
}

impl IdentityCheck {
    pub(crate) fn new(identity: LocalIdentity, requires_certificate: bool) -> Self {
        Self { identity, requires_certificate }
    }

    /// Checks the caller's claimed id against its certificate.
    fn check_certificate(&self, peer: Option<&PeerInfo>, node_id: u64) -> Result<(), Status> {
        let certificate = peer.and_then(|peer| peer.certificate.as_ref());
        match certificate {
            Some(certificate) => certificate.check(&self.identity.cluster_id, node_id).map_err(|why| {
                Status::permission_denied(format!("node {} refuses the caller: {why}", self.identity.node_id))
            }),
            None if self.requires_certificate => {
                Err(Status::unauthenticated("peers show a certificate here"))
            }
            None => Ok(()),
        }
    }

    fn check(&self, metadata: &MetadataMap) -> Result<Caller, Status> {
        let cluster = metadata.get_bin(CLUSTER).and_then(|value| value.to_bytes().ok());
        let Some(cluster) = cluster else {
            return Err(Status::invalid_argument(
                "this is the peer port: clients belong on the public gRPC port",
            ));
        };
        let identity = &self.identity;
        if cluster != identity.cluster_id {
            return Err(Status::failed_precondition(format!(
                "node {} belongs to cluster {:?}, the caller to {:?}: check `cluster_id` and the peer addresses",
                identity.node_id,
                identity.cluster_id,
                String::from_utf8_lossy(&cluster[..cluster.len().min(64)]),
            )));
        }
        if number(metadata, GROUP)? != GROUP_ID {
            return Err(Status::failed_precondition("unknown raft group"));
        }
        let named = metadata.contains_key(TO);
        if named {
            let to = number(metadata, TO)?;
            if to != identity.node_id {
                return Err(Status::failed_precondition(format!(
                    "this is node {}, not node {to}: check the peer addresses",
                    identity.node_id
                )));
            }
        }
        let names_incarnation = match metadata.get(TO_INCARNATION) {
            None => false,
            Some(value) if value.as_bytes() == hex::encode(identity.incarnation).as_bytes() => named,
            Some(_) => {
                return Err(Status::failed_precondition(format!(
                    "node {} {OTHER_DIRECTORY}: it was recovered or restored, or its disk was wiped or replaced",
                    identity.node_id
                )));
            }
        };
        let mut incarnation = [0; 16];
        let text = metadata.get(FROM_INCARNATION).map(|value| value.as_bytes()).unwrap_or_default();
        hex::decode_to_slice(text, &mut incarnation).map_err(|_| malformed(FROM_INCARNATION))?;
        Ok(Caller { node_id: number(metadata, FROM)?, incarnation, names_id: named, names_incarnation })
    }
}

impl Interceptor for IdentityCheck {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let caller = self.check(request.metadata())?;
        self.check_certificate(request.extensions().get(), caller.node_id)?;
        request.extensions_mut().insert(caller);
        Ok(request)
    }
}

fn number(metadata: &MetadataMap, key: &'static str) -> Result<u64, Status> {
    let text = metadata.get(key).and_then(|value| value.to_str().ok());
    text.and_then(|text| text.parse().ok()).ok_or_else(|| malformed(key))
}

fn malformed(key: &str) -> Status {
    Status::invalid_argument(format!("peer metadata {key} is missing or malformed"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn identity(cluster_id: &str, node_id: u64, incarnation: u8) -> LocalIdentity {
        LocalIdentity { cluster_id: cluster_id.to_owned(), node_id, incarnation: [incarnation; 16] }
    }

    /// Sends a call to node 2 of cluster `c`, incarnation 2.
    fn check(
        from: LocalIdentity,
        to: Option<u64>,
        to_incarnation: Option<[u8; 16]>,
    ) -> Result<Caller, String> {
        let request = IdentityInterceptor::new(&from, to, to_incarnation).call(Request::new(())).unwrap();
        let admitted = IdentityCheck::new(identity("c", 2, 2), false)
            .call(request)
            .map_err(|s| s.message().to_owned())?;
        Ok(*admitted.extensions().get::<Caller>().unwrap())
    }

    #[test]
    fn identity_check_refuses_wrong_cluster_node_or_incarnation() {
        let caller = Caller { node_id: 1, incarnation: [1; 16], names_id: true, names_incarnation: true };
        assert_eq!(check(identity("c", 1, 1), Some(2), Some([2; 16])), Ok(caller));
        assert_eq!(
            check(identity("c", 1, 1), Some(2), None),
            Ok(Caller { names_incarnation: false, ..caller })
        );
        let lost = Caller { names_id: false, names_incarnation: false, ..caller };
        assert_eq!(check(identity("c", 1, 1), None, None), Ok(lost));
        assert_eq!(
            check(identity("c", 1, 1), None, Some([2; 16])),
            Ok(lost),
            "an incarnation alone opens nothing"
        );
        assert!(check(identity("other\n", 1, 1), Some(2), None).unwrap_err().contains("\"other\\n\""));
        assert!(check(identity("other", 1, 1), None, None).unwrap_err().contains("\"other\""));
        assert!(
            check(identity("c", 1, 1), Some(3), None).unwrap_err().contains("this is node 2, not node 3")
        );
        assert!(check(identity("c", 1, 1), Some(2), Some([9; 16])).unwrap_err().contains("wiped"));
    }

    #[test]
    fn call_without_identity_is_pointed_to_public_port() {
        let refused = IdentityCheck::new(identity("c", 2, 2), false).call(Request::new(())).unwrap_err();
        assert!(refused.message().contains("public gRPC port"));
    }
}
