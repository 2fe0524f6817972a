//! The words in which the operators, the cluster and the model talk about one environment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A region gets a rollout in the stage of its number, counted from 1.
pub(super) const STAGES: usize = 3;

/// Few, so that writes meet. The last one has only a switch, and documents may lack it.
pub(super) const OBJECTS: [&str; 3] = ["cart", "shop", "upsell"];

pub(super) const PRICE: &str = "price";

pub(super) const IDS: [&str; 3] = ["u1", "u2", "u3"];

/// The field that `flag enable` and `flag disable` set to 1 and 0.
pub(super) const SWITCH: &str = "enabled";

/// The ID list counts as an object. Each of its ids is a field with the value 1.
pub(super) const LIST: &str = "blocked";

/// The operator whose writes are those of a mirror.
pub(super) const MIRROR: &str = "mirror";

/// Has a policy-only token.
pub(super) const PIPELINE: &str = "pipeline";

/// May approve the changes of others.
pub(super) const APPROVER: &str = "lead";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Field {
    pub(super) object: &'static str,
    pub(super) name: &'static str,
}

/// A document or the list.
pub(super) type Values = BTreeMap<Field, u64>;

#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) by: &'static str,
    /// The write comes from the files or the vendor that the environment follows.
    pub(super) is_source: bool,
    pub(super) what: What,
    pub(super) pace: Pace,
    pub(super) options: Options,
}

#[derive(Clone, Debug)]
pub(super) enum What {
    Document(Values),
    Set(Field, u64),
    /// `None`: the node chooses the version.
    Rollback(Option<u64>),
    Abort,
    List {
        ids: Values,
        expected: Values,
    },
    AddId(Field),
    RemoveId(Field),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// By the policy, if it applies to this kind of write.
    Usual,
    Now,
    Replace,
    Queue,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options {
    pub(super) expect_version: Option<u64>,
    pub(super) based_on: u64,
    pub(super) over: Option<&'static str>,
    pub(super) again: bool,
    pub(super) keep_pins: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mirror {
    #[default]
    Absent,
    Following,
    Paused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Off,
    TakenBack,
    ByHand,
}

#[derive(Clone, Debug)]
pub(super) enum Answer {
    /// `stops` has the objects whose pins refuse the write.
    Refused {
        reason: String,
        stops: Vec<&'static str>,
    },
    Unchanged,
    /// The cluster has taken nothing of a mirror's document.
    Held,
    Queued {
        ticket: String,
    },
    Done(Done),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Done {
    /// The newest version afterwards.
    pub(super) version: u64,
    /// The document of that version.
    pub(super) document: Values,
    /// The version that a rollback has restored.
    pub(super) rollback_of: u64,
    /// The objects of which the answer says that they were kept.
    pub(super) kept: Vec<&'static str>,
    /// The cluster has taken only the switches of a mirror's document.
    pub(super) is_held: bool,
}

/// What has become of a queued change.
#[derive(Debug)]
pub(super) enum Ticket {
    Waits,
    Released,
    Dropped(String),
}

/// What the cluster shows between two steps.
#[derive(Debug)]
pub(super) struct Seen {
    /// By stage.
    pub(super) served: Vec<Values>,
    pub(super) version: u64,
    /// The stage of the running rollout.
    pub(super) stage: Option<usize>,
    pub(super) list: Values,
    /// The object, the cause and the version of each.
    pub(super) pins: BTreeSet<(&'static str, Cause, u64)>,
}

impl Write {
    pub(super) fn new(by: &'static str, what: What) -> Self {
        Self { by, is_source: false, what, pace: Pace::Usual, options: Options::default() }
    }

    pub(super) fn is_mirror(&self) -> bool {
        self.by == MIRROR
    }

    /// Whether the cluster merges the edits into the file, instead of refusing it.
    pub(super) fn merges(&self) -> bool {
        self.is_source || self.options.keep_pins
    }

    /// Whether a file may undo all that is pinned of an object. The model does not ask which versions its author has read.
    pub(super) fn overrides(&self, object: &str) -> bool {
        let Options { expect_version, over, keep_pins, .. } = self.options;
        over == Some(object) || expect_version.is_some() && !self.is_source && !keep_pins
    }
}

/// The fields that have different values, or that one side lacks.
pub(super) fn differences(one: &Values, other: &Values) -> Vec<Field> {
    let only_in_other = other.keys().filter(|field| !one.contains_key(field));
    one.keys().filter(|field| one.get(field) != other.get(field)).chain(only_in_other).copied().collect()
}

/// The fields of one object.
pub(super) fn part(values: &Values, object: &str) -> Values {
    values.iter().filter(|(field, _)| field.object == object).map(|(field, value)| (*field, *value)).collect()
}

/// The document with another value of a field, if it has that field.
pub(super) fn with(document: &Values, field: Field, value: u64) -> Values {
    let mut document = document.clone();
    document.entry(field).and_modify(|old| *old = value);
    document
}

impl fmt::Debug for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.object, self.name)
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Options { expect_version, based_on, over, again, keep_pins } = self.options;
        write!(f, "{}{}: {:?}", self.by, if self.is_source { " applies" } else { "" }, self.what)?;
        let options = [
            (self.pace != Pace::Usual).then(|| format!("{:?}", self.pace).to_lowercase()),
            expect_version.map(|version| format!("expect-version {version}")),
            (based_on > 0).then(|| format!("based-on {based_on}")),
            over.map(|object| format!("over {object}")),
            again.then(|| "again".to_owned()),
            keep_pins.then(|| "keep-pins".to_owned()),
        ];
        options.iter().flatten().try_for_each(|option| write!(f, " --{option}"))
    }
}
