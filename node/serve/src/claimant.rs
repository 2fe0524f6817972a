//! The tenants that share a node's streams and connections, by the rule of [`meridian_ratelimit::slots`].

use meridian_model::{EnvironmentRef, KeyId, Name};
use meridian_ratelimit::Peer;

/// The valid credential for which a client asks for a slot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Claimant<'a> {
    /// The token of an operator or an edge. A member that forwards a command shows the operator's.
    Token(KeyId),
    Server(&'a EnvironmentRef, KeyId),
    /// A public key.
    ClientSide(&'a EnvironmentRef, KeyId),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Tenant {
    /// All tokens together count like one project, so that a team gains no slots by creating tokens.
    Tokens,
    Project(Name),
    Environment(Name),
    Credential(KeyId),
    Address(Peer),
    Port(u16),
}

impl Claimant<'_> {
    /// Ends with the credential and the address.
    pub(crate) fn path(self, from: Peer) -> Vec<Tenant> {
        let (credential, address) = (Tenant::Credential(self.id()), Tenant::Address(from));
        match self {
            Self::Token(_) => vec![Tenant::Tokens, credential, address],
            Self::Server(at, _) | Self::ClientSide(at, _) => {
                vec![
                    Tenant::Project(at.project.clone()),
                    Tenant::Environment(at.environment.clone()),
                    credential,
                    address,
                ]
            }
        }
    }

    pub(crate) fn id(self) -> KeyId {
        let (Self::Token(id) | Self::Server(_, id) | Self::ClientSide(_, id)) = self;
        id
    }

    pub(crate) fn is_public(self) -> bool {
        matches!(self, Self::ClientSide(..))
    }
}
