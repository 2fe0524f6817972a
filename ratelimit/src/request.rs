//! A request, as the limits see it.

use crate::peer::Peer;
use crate::rejection::Limit;

/// `N` names a project or an environment. `K` identifies a key or token.
#[derive(Debug)]
pub struct Request<'a, N, K> {
    pub peer: Peer,
    pub sender: Sender<'a, N, K>,
    pub purpose: Purpose,
    pub load: Load,
}

#[derive(Debug)]
pub enum Sender<'a, N, K> {
    /// An SDK key, or a token that reads a config.
    Key { project: &'a N, environment: &'a N, key: K, is_public: bool },
    /// An operator or an edge. Each token has the rate of an address to itself, so that a flood beside it cannot
    /// hold up a stop.
    Token(K),
    /// A health check or a sign-in, which need no credential.
    Probe,
    /// All requests without a valid credential are one tenant.
    Keyless,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Read,
    /// A read that may borrow, because an SDK takes a missing ID list as empty.
    IdList,
    /// Counts for no quota of a project or key, such as an upload of events.
    Other,
}

/// How the load of the node affects the request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Load {
    /// The request is never shed, and does not count towards the total.
    Exempt,
    /// The node's lag as a multiple of the threshold for shedding.
    Pressure(f64),
}

impl<N, K> Request<'_, N, K> {
    /// The rate limits that apply, from the widest to the narrowest.
    pub(crate) fn limits(&self) -> &'static [Limit] {
        const ALL: &[Limit] = &[Limit::Total, Limit::Peer, Limit::Project, Limit::Key];
        let has_quotas = matches!(self.sender, Sender::Key { .. }) && self.purpose != Purpose::Other;
        let first = if self.load == Load::Exempt { 1 } else { 0 };
        &ALL[first..if has_quotas { 4 } else { 2 }]
    }
}
