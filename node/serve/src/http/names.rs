//! Decides which project names `/slo` and `/metrics` show to the sender of a request.

use std::sync::{Arc, OnceLock, Weak};

use axum::http::HeaderMap;
use meridian_model::Role;

use crate::auth::{self, Operator};
use crate::reads::access::Access;

/// Clones share their credentials.
#[derive(Clone)]
pub struct Names {
    are_hidden: bool,
    /// Empty until the state is loaded.
    access: Arc<OnceLock<Weak<Access>>>,
}

pub enum Viewer {
    /// Sees all names, because the node hides none.
    Anyone,
    Operator(Operator),
    Stranger,
}

impl Names {
    pub fn new(are_hidden: bool) -> Self {
        Self { are_hidden, access: Arc::default() }
    }

    /// Accepts the tokens that the node knows from now on.
    pub fn open(&self, access: &Arc<Access>) {
        self.access.get_or_init(|| Arc::downgrade(access));
    }

    /// An unknown token is not refused, because a scraper whose token has expired still needs the other metrics.
    pub fn viewer(&self, headers: &HeaderMap) -> Viewer {
        if !self.are_hidden {
            return Viewer::Anyone;
        }
        let operator = || self.access.get()?.upgrade()?.auth.identify(auth::bearer(headers)?);
        operator().map_or(Viewer::Stranger, Viewer::Operator)
    }
}

impl Viewer {
    /// A label that is not a name, such as `_other`, needs a reader of the whole cluster.
    pub fn sees(&self, project: &str) -> bool {
        match self {
            Self::Anyone => true,
            Self::Operator(operator) => operator.may(Role::Reader, project.parse().ok().as_ref()),
            Self::Stranger => false,
        }
    }

    /// Removes the series of other projects, whichever metric has the label.
    pub fn metrics(&self, text: &str) -> String {
        let is_shown = |line: &&str| {
            let label = line.split_once("project=\"").and_then(|(_, rest)| rest.split_once('"'));
            label.is_none_or(|(project, _)| self.sees(project))
        };
        text.split_inclusive('\n').filter(is_shown).collect()
    }
}
