//! The refusal of growth, which names the largest histories.

use std::fmt;

use meridian_model::EnvironmentRef;

/// Why the leader refuses growth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoSpace {
    /// The voters without space.
    pub(crate) nodes: Vec<u64>,
    /// The largest first.
    pub(crate) histories: Vec<HistorySize>,
}

/// The stored documents of one environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistorySize {
    /// `None` if the client may not know the name.
    pub at: Option<EnvironmentRef>,
    pub is_deleted: bool,
    pub bytes: u64,
}

impl NoSpace {
    pub(crate) fn hide_unless(&mut self, may_know: impl Fn(&EnvironmentRef) -> bool) {
        for history in &mut self.histories {
            history.at.take_if(|at| !may_know(at));
        }
    }
}

impl fmt::Display for NoSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
        write!(
            f,
            "the disk of node {nodes} has space only for emergency changes, such as kill switches and rollbacks. "
        )?;
        if !self.histories.is_empty() {
            let histories = self.histories.iter().map(HistorySize::to_string).collect::<Vec<_>>().join(", ");
            write!(f, "The largest histories are {histories}. ")?;
        }
        f.write_str(
            "An admin shortens a history permanently with `meridian env set PROJECT/ENV --keep-releases 10`, \
             drops a deleted environment with `meridian env purge PROJECT/ENV`, or frees space on the disk",
        )
    }
}

impl fmt::Display for HistorySize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.at {
            Some(at) => write!(f, "{at}")?,
            None => f.write_str("one that this token does not read")?,
        }
        let state = if self.is_deleted { ", deleted" } else { "" };
        write!(f, " ({:.1} MB{state})", self.bytes as f64 / 1e6)
    }
}
