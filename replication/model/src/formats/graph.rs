//! The types of objects in documents, and of the references between them.

use std::sync::Arc;

use crate::bounds::MAX_OBJECT_ID_BYTES;
use crate::document::Format;

/// `TYPE/NAME`, or [`REST`].
pub type Id = Arc<str>;

/// The id of everything that belongs to no other object.
pub const REST: &str = "rest";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Type {
    Gate,
    Config,
    Layer,
    Bandit,
    Store,
    Flag,
    Evaluator,
    Entry,
    /// An application. Objects name it, and it is not in the document.
    Target,
    /// An ID list. Objects name it, and it is not in the document.
    List,
    Rest,
}

impl Type {
    /// The types whose ids have a name.
    pub const NAMED: [Self; 10] = [
        Self::Gate,
        Self::Config,
        Self::Layer,
        Self::Bandit,
        Self::Store,
        Self::Flag,
        Self::Evaluator,
        Self::Entry,
        Self::Target,
        Self::List,
    ];

    /// The types of the objects in a document.
    pub fn of_format(format: Format) -> &'static [Self] {
        match format {
            Format::Statsig => &[Self::Gate, Self::Config, Self::Layer, Self::Bandit, Self::Store],
            Format::Flagd => &[Self::Flag, Self::Evaluator],
            Format::Json => &[Self::Entry],
        }
    }

    /// The type of the objects in this top-level member.
    pub(crate) fn of_map(format: Format, key: &str) -> Option<Self> {
        Self::of_format(format).iter().copied().find(|of_type| of_type.map() == Some(key))
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::Config => "config",
            Self::Layer => "layer",
            Self::Bandit => "bandit",
            Self::Store => "store",
            Self::Flag => "flag",
            Self::Evaluator => "evaluator",
            Self::Entry => "entry",
            Self::Target => "target",
            Self::List => "list",
            Self::Rest => REST,
        }
    }

    /// The top-level member that holds the objects of this type.
    pub fn map(self) -> Option<&'static str> {
        match self {
            Self::Gate => Some("feature_gates"),
            Self::Config => Some("dynamic_configs"),
            Self::Layer => Some("layer_configs"),
            Self::Bandit => Some("cmab_configs"),
            Self::Store => Some("param_stores"),
            Self::Flag => Some("flags"),
            Self::Evaluator => Some("$evaluators"),
            Self::Entry | Self::Target | Self::List | Self::Rest => None,
        }
    }

    /// The id of a name. An object whose id would be too long belongs to [`REST`].
    pub fn id(self, name: &str) -> Id {
        if self == Self::Rest || self.as_str().len() + 1 + name.len() > MAX_OBJECT_ID_BYTES {
            return REST.into();
        }
        [self.as_str(), "/", name].concat().into()
    }

    /// The type and the name in an id.
    pub fn split(id: &str) -> Option<(Self, &str)> {
        let (prefix, name) = id.split_once('/')?;
        Some((Self::NAMED.into_iter().find(|of_type| of_type.as_str() == prefix)?, name))
    }
}

/// The type of a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Connection {
    Passes,
    Fails,
    Group,
    List,
    Delegates,
    ReplacedBy,
    Reads,
    Layer,
    For,
    Uses,
}

impl Connection {
    pub const ALL: [Self; 10] = [
        Self::Passes,
        Self::Fails,
        Self::Group,
        Self::List,
        Self::Delegates,
        Self::ReplacedBy,
        Self::Reads,
        Self::Layer,
        Self::For,
        Self::Uses,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passes => "passes",
            Self::Fails => "fails",
            Self::Group => "group",
            Self::List => "list",
            Self::Delegates => "delegates",
            Self::ReplacedBy => "replaced_by",
            Self::Reads => "reads",
            Self::Layer => "layer",
            Self::For => "for",
            Self::Uses => "uses",
        }
    }

    /// Whether an SDK needs the other object to evaluate the one that refers to it.
    pub fn follows(self) -> bool {
        !matches!(self, Self::List | Self::Layer | Self::For)
    }
}
