//! The classes of requests, each of which has places of its own on the admin port and among the forwarded calls.

use meridian_serve::auth::Operator;
use meridian_serve::shares::{Holder, holders};

/// Readers cannot keep a change out, and changes cannot keep a stop out.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Class {
    Query,
    Change,
    Stop,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Account {
    class: Class,
    holder: Holder,
}

impl Class {
    /// The accounts of an operator's request. `limits` are those of a token, a project and the node.
    pub(crate) fn limits(self, operator: &Operator, limits: [usize; 3]) -> Vec<(Account, usize)> {
        holders(operator, limits).map(|(holder, limit)| (Account { class: self, holder }, limit)).collect()
    }
}
