//! Recognizes misspelt names, and objects that stand beside their map.
//!
//! Validation warns about them and payloads leave them out. Both ask this module, so that they agree.

use meridian_model::document::Format;

use super::dialect::TopLevel;
use super::shape::Rules;
use super::{Findings, dialect};
use crate::json::path::{Path, Quoted};
use crate::json::{Members, Node};

/// In a shorter name, one wrong letter often makes another word.
const MIN_LETTERS_FOR_TYPO: usize = 5;

/// Reaches the flags in a pasted document, such as `backup.flags.checkout`. Each level reads its text again.
const SEARCHED_LEVELS: usize = 2;

/// A top-level member that SDKs ignore, although its author meant them to read it.
pub(crate) enum Stray {
    /// Has the right name.
    Misspelt(&'static str),
    /// It is an object such as a flag, a part of one, or holds some.
    Misplaced,
}

impl Stray {
    pub(crate) fn of(format: Format, key: &str, value: Node<'_>) -> Option<Self> {
        let TopLevel { names, object_parts, .. } = dialect(format).top_level.as_ref()?;
        let names = names();
        if names.contains(&key) {
            return None;
        }
        let is_misplaced = || object_parts.contains(&key) || holds_objects(format, value);
        meant(key, names).map(Self::Misspelt).or_else(|| is_misplaced().then_some(Self::Misplaced))
    }
}

/// Whether `written` is `name`, but for letter case, punctuation and one typo: `flag_set_id` or `flagSetIds` for
/// `flagSetId`.
pub(crate) fn resembles(written: &str, name: &str) -> bool {
    // Each flag asks, so most pairs must end without an allocation. One typo leaves one of the first two letters.
    let starts_alike = || each_letter(written).take(2).any(|a| each_letter(name).take(2).any(|b| a == b));
    if written.len().abs_diff(name.len()) > name.len() / 2 + 1 || !starts_alike() {
        return false;
    }
    let (written, name) = (letters(written), letters(name));
    let same = written.iter().zip(&name).take_while(|(a, b)| a == b).count();
    match (&written[same..], &name[same..]) {
        ([], []) => true,
        _ if name.len() < MIN_LETTERS_FOR_TYPO => false,
        ([a, b, left @ ..], [c, d, right @ ..]) if (a, b) == (d, c) && left == right => true,
        (left, right) => {
            let [left_tail, right_tail] = [left, right].map(|rest| rest.get(1..).unwrap_or_default());
            left_tail == right_tail || left_tail == right || left == right_tail
        }
    }
}

/// A name in lower case, without punctuation and spaces.
pub(crate) fn letters(name: &str) -> Vec<char> {
    each_letter(name).collect()
}

fn each_letter(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase)
}

/// The first of `names` that `written` resembles.
pub fn meant(written: &str, names: impl IntoIterator<Item = &'static str>) -> Option<&'static str> {
    names.into_iter().find(|name| resembles(written, name))
}

/// Whether a value is a flag or a spec, or has some inside.
pub(crate) fn holds_objects(format: Format, value: Node<'_>) -> bool {
    holds_objects_within(format, value, SEARCHED_LEVELS)
}

fn holds_objects_within(format: Format, value: Node<'_>, levels: usize) -> bool {
    let members = value.members();
    let is_object = dialect(format).top_level.as_ref().is_some_and(|top| (top.is_object)(&members));
    let inner = || members.iter().map(|(_, member)| *member).chain(value.items());
    is_object || levels > 0 && inner().any(|inner| holds_objects_within(format, inner, levels - 1))
}

/// Warns about each [`Stray`]. Other unknown members of the top level are the author's own.
pub(super) fn check_strays(format: Format, rules: &Rules, root: &Members<'_>, findings: &mut Findings) {
    let Rules { unknown_key: rule, readers, .. } = *rules;
    let Some(TopLevel { maps, .. }) = &dialect(format).top_level else { return };
    // By convention, such a member holds the anchors of a YAML file.
    let members = root.iter().filter(|(key, _)| !key.starts_with("x-"));
    for (key, value) in findings.until_cancelled(members) {
        let (path, written) = (&Path::Root.key(key), Quoted(key));
        match Stray::of(format, key, *value) {
            Some(Stray::Misspelt(name)) => {
                findings.warning(rule, path, format_args!("{readers} ignore {written}: write \"{name}\""));
            }
            Some(Stray::Misplaced) => {
                let text = format_args!(
                    "{written} stands outside of {maps}, so {readers} ignore it: move it in, or remove it"
                );
                findings.warning(rule, path, text);
            }
            None => {}
        }
    }
}
