//! The types of objects in documents, and of the references between them.

pub use meridian_proto::documents::{Id, REST, Type};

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
