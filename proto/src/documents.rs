//! The tables of document formats and of the types of their objects, for nodes and the command.
//!
//! To add a format:
//!
//! 1. Add its row here, and a row for each of its types.
//! 2. Write its `Dialect` in `node/flags/src/formats/NAME.rs`, and list it in `formats.rs`.
//! 3. If its SDKs speak their own protocol, write its `Protocol` in `node/serve/src/protocols/NAME.rs`. List that, or
//!    `None`, in `protocols.rs`.
//! 4. List the engine that evaluates its flags, or `None`, in `node/evaluation/src/engine.rs`.
//!
//! No other code names a format, which `node/tests/tidy.rs` checks.

use std::fmt;
use std::sync::Arc;

/// How a document is validated and rendered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Format {
    Json,
    Statsig,
    Flagd,
    Unleash,
    Text,
}

struct FormatRow {
    /// Hashed state, because refusals quote it.
    name: &'static str,
    number: i32,
    state_version: u32,
    description: &'static str,
    file_ending: &'static str,
    yaml_endings: &'static [&'static str],
    types: &'static [Type],
    has_client_keys: bool,
}

impl Format {
    /// In the order of the variants. It grows with each format.
    pub const KNOWN: &[Self] = &[Self::Json, Self::Statsig, Self::Flagd, Self::Unleash, Self::Text];

    /// The formats whose documents are JSON. [`Self::KNOWN`] has the others too.
    pub const ALL: [Self; 4] = [Self::Json, Self::Statsig, Self::Flagd, Self::Unleash];

    const fn row(self) -> FormatRow {
        match self {
            Self::Json => FormatRow {
                name: "json",
                number: 1,
                state_version: 1,
                description: "Any JSON",
                file_ending: ".json",
                yaml_endings: &[],
                types: &[Type::Entry],
                has_client_keys: false,
            },
            Self::Statsig => FormatRow {
                name: "statsig",
                number: 2,
                state_version: 1,
                description: "A Statsig project, as \"download config specs\" gives it",
                file_ending: ".statsig.json",
                yaml_endings: &[],
                types: &[Type::Gate, Type::Config, Type::Layer, Type::Bandit, Type::Store],
                has_client_keys: true,
            },
            Self::Flagd => FormatRow {
                name: "flagd",
                number: 3,
                state_version: 1,
                description: "A flagd flag set",
                file_ending: ".flagd.json",
                yaml_endings: &[".flagd.yaml", ".flagd.yml"],
                types: &[Type::Flag, Type::Evaluator],
                has_client_keys: false,
            },
            Self::Unleash => FormatRow {
                name: "unleash",
                number: 4,
                state_version: 4,
                description: "Unleash's features, as /api/client/features gives them",
                file_ending: ".unleash.json",
                yaml_endings: &[],
                types: &[Type::Feature, Type::Segment],
                has_client_keys: false,
            },
            Self::Text => FormatRow {
                name: "text",
                number: 5,
                state_version: 7,
                description: "Any UTF-8 file, served byte for byte",
                file_ending: ".text",
                yaml_endings: &[],
                types: &[],
                has_client_keys: false,
            },
        }
    }

    pub const fn as_str(self) -> &'static str {
        self.row().name
    }

    /// The value of a field `format`, in the log and in the APIs. The enums `Format` of the contracts name only the
    /// first three, because applications match them exhaustively. Read the field, and not its method `format()`.
    pub const fn number(self) -> i32 {
        self.row().number
    }

    /// The first [state version](crate::formats::STATE) whose nodes and edges know the format.
    pub const fn state_version(self) -> u32 {
        self.row().state_version
    }

    pub const fn description(self) -> &'static str {
        self.row().description
    }

    pub const fn file_ending(self) -> &'static str {
        self.row().file_ending
    }

    /// The endings of the files that the command converts to JSON.
    pub const fn yaml_endings(self) -> &'static [&'static str] {
        self.row().yaml_endings
    }

    /// The types of the objects in a document.
    pub const fn types(self) -> &'static [Type] {
        self.row().types
    }

    /// Whether only the application reads a document. Each of its bytes then counts, even if it happens to be JSON.
    pub const fn is_opaque(self) -> bool {
        self.types().is_empty()
    }

    /// Whether it is the format of a flag SDK, unlike plain JSON and text.
    pub const fn has_flags(self) -> bool {
        !self.is_opaque() && !matches!(self, Self::Json)
    }

    /// Whether the vendor evaluates flags only for its client keys, which begin with `client-`.
    pub const fn has_client_keys(self) -> bool {
        self.row().has_client_keys
    }

    /// The type of the objects in this top-level member.
    pub fn type_in(self, member: &str) -> Option<Type> {
        self.types().iter().copied().find(|of_type| of_type.map() == Some(member))
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::KNOWN.iter().copied().find(|format| format.as_str() == name)
    }

    /// The other direction of [`Self::number`]. `None` if the number is unspecified or unknown.
    pub fn from_proto(number: i32) -> Option<Self> {
        Self::KNOWN.iter().copied().find(|format| format.number() == number)
    }

    /// Splits a file name into its stem and its format. The longest matching ending wins. Text may have an unknown
    /// ending behind its own, as in `live.text.yaml`, because editors and linters go by that.
    pub fn split_file_name(name: &str) -> Option<(&str, Self)> {
        let splits = |format: Self| {
            let endings = format.yaml_endings().iter().copied().chain([format.file_ending()]);
            endings.filter_map(move |ending| Some((name.strip_suffix(ending)?, format)))
        };
        let known = Self::KNOWN.iter().copied().flat_map(splits).min_by_key(|(stem, _)| stem.len());
        known.or_else(|| Some((name.rsplit_once('.')?.0.strip_suffix(Self::Text.file_ending())?, Self::Text)))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// `TYPE/NAME`, or [`REST`].
pub type Id = Arc<str>;

/// The id of everything that belongs to no other object.
pub const REST: &str = "rest";

/// Bounds the work for each reference. An object with a longer id belongs to `rest`.
pub const MAX_OBJECT_ID_BYTES: usize = 1_024;

/// The member in which a stopped object carries what its stop has replaced.
pub const STOP_RECORD: &str = "meridianStop";

/// The member in which an author names what a stop of the flag gives.
pub const SAFE_VALUE: &str = "meridianSafeValue";

/// The type of an object. It belongs to at most one format, so an id alone tells where the object stands and how it
/// is switched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Type {
    Gate,
    Config,
    Layer,
    Bandit,
    Store,
    Flag,
    Evaluator,
    Feature,
    Segment,
    /// A top-level member of plain JSON.
    Entry,
    /// An application. Objects name it, and it is not in the document.
    Target,
    /// An ID list. Objects name it, and it is not in the document.
    List,
    Rest,
}

/// The member that switches an object, with its two values as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Switch {
    pub member: &'static str,
    pub off: &'static str,
    pub on: &'static str,
}

/// The member that names an object in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ItemKey {
    pub member: &'static str,
    /// Whether its value is a whole number instead of a string.
    pub is_number: bool,
}

impl ItemKey {
    pub const fn text(member: &'static str) -> Self {
        Self { member, is_number: false }
    }
}

struct TypeRow {
    name: &'static str,
    map: Option<&'static str>,
    item_key: Option<ItemKey>,
    switch: Option<Switch>,
    is_evaluated: bool,
}

impl Type {
    /// The types whose ids have a name, in the order of the variants.
    pub const NAMED: [Self; 12] = [
        Self::Gate,
        Self::Config,
        Self::Layer,
        Self::Bandit,
        Self::Store,
        Self::Flag,
        Self::Evaluator,
        Self::Feature,
        Self::Segment,
        Self::Entry,
        Self::Target,
        Self::List,
    ];

    const fn row(self) -> TypeRow {
        const PASSIVE: TypeRow =
            TypeRow { name: "", map: None, item_key: None, switch: None, is_evaluated: false };
        const SWITCHED: TypeRow = TypeRow {
            switch: Some(Switch { member: "enabled", off: "false", on: "true" }),
            is_evaluated: true,
            ..PASSIVE
        };
        match self {
            Self::Gate => TypeRow { name: "gate", map: Some("feature_gates"), ..SWITCHED },
            Self::Config => TypeRow { name: "config", map: Some("dynamic_configs"), ..SWITCHED },
            Self::Layer => TypeRow { name: "layer", map: Some("layer_configs"), ..SWITCHED },
            Self::Bandit => {
                TypeRow { name: "bandit", map: Some("cmab_configs"), is_evaluated: false, ..SWITCHED }
            }
            Self::Store => TypeRow { name: "store", map: Some("param_stores"), ..PASSIVE },
            Self::Flag => TypeRow {
                name: "flag",
                map: Some("flags"),
                item_key: Some(ItemKey { member: "key", is_number: false }),
                switch: Some(Switch { member: "state", off: "\"DISABLED\"", on: "\"ENABLED\"" }),
                is_evaluated: true,
            },
            Self::Evaluator => TypeRow { name: "evaluator", map: Some("$evaluators"), ..PASSIVE },
            Self::Feature => TypeRow {
                name: "feature",
                map: Some("features"),
                item_key: Some(ItemKey { member: "name", is_number: false }),
                ..SWITCHED
            },
            Self::Segment => TypeRow {
                name: "segment",
                map: Some("segments"),
                item_key: Some(ItemKey { member: "id", is_number: true }),
                ..PASSIVE
            },
            Self::Entry => TypeRow { name: "entry", ..SWITCHED },
            Self::Target => TypeRow { name: "target", ..PASSIVE },
            Self::List => TypeRow { name: "list", ..PASSIVE },
            Self::Rest => TypeRow { name: REST, ..PASSIVE },
        }
    }

    pub const fn as_str(self) -> &'static str {
        self.row().name
    }

    /// The top-level member that holds the objects of this type.
    pub const fn map(self) -> Option<&'static str> {
        self.row().map
    }

    /// `None` if that member cannot be a list.
    pub const fn item_key(self) -> Option<ItemKey> {
        self.row().item_key
    }

    pub const fn switch(self) -> Option<Switch> {
        self.row().switch
    }

    /// Whether applications ask for these objects. A document without any counts as empty.
    pub const fn is_evaluated(self) -> bool {
        self.row().is_evaluated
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
