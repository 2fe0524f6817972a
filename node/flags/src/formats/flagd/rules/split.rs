//! A percentage as a `fractional`, and the seed on which providers agree.
//!
//! Earlier releases of providers hash the bytes of a seed, and current ones its CBOR form. The CBOR form of a text of
//! 120 bytes is that text after the letters `xx`. So the *common seed* is cut to that length, and begins with a split
//! on a constant, which gives `xx` only where the provider does not add it.

use super::conditions::{operation, variable};
use crate::json::text::quoted;
use crate::json::{Kind, Node};
use crate::rule_model::grammar::{compact, list};

const FLAG_KEY: &str = "$flagd.flagKey";
const PREFIX: &str = r#"{"fractional":[{"cat":["d"]},["xx",1],["",1]]}"#;
const SEED_BYTES: usize = 120;

/// The result of a rule that divides its users, or that has done so.
pub(super) struct Split<'a> {
    /// `None` for the flag's key with the user's id.
    pub(super) seed: Option<Node<'a>>,
    pub(super) buckets: Vec<Node<'a>>,
    /// The variant of a share of 100 %, which keeps its seed so that a lower share selects the same users as before.
    pub(super) whole: Option<Node<'a>>,
}

impl<'a> Split<'a> {
    pub(super) fn read(result: Node<'a>) -> Option<Self> {
        let (name, arguments) = operation(result)?;
        match (&*name, &arguments[..]) {
            ("or", [variant, split]) if !variant.string()?.is_empty() => {
                Some(Self { whole: Some(*variant), ..Self::plain(*split)? })
            }
            ("if", [guard, split]) => {
                let split = Self::plain(*split)?;
                (common_unit(split.seed?)? == variable(*guard)?).then_some(split)
            }
            _ => Self::plain(result),
        }
    }

    fn plain(result: Node<'a>) -> Option<Self> {
        let (_, mut buckets) = operation(result).filter(|(name, _)| name == "fractional")?;
        let seed =
            buckets.first().is_some_and(|first| first.kind() == Kind::Object).then(|| buckets.remove(0));
        Some(Self { seed, buckets, whole: None })
    }

    /// What selects its users, unless the provider chooses.
    pub(super) fn unit(&self) -> Option<String> {
        let seed = self.seed?;
        // The usual form joins the flag's key and one attribute.
        let joined = operation(seed).filter(|(name, _)| name == "cat").map_or(vec![seed], |(_, parts)| parts);
        let names: Vec<_> = joined.into_iter().filter_map(variable).filter(|name| name != FLAG_KEY).collect();
        let only = <[_; 1]>::try_from(names).ok().map(|[name]| name);
        Some(common_unit(seed).or(only).unwrap_or_else(|| "an expression".to_owned()))
    }
}

/// The id comes first, so that a long name of a flag cannot push it out.
pub(super) fn common_seed(attribute: &str, flag: &str) -> String {
    // Providers count and hash other characters differently.
    let name = if flag.is_ascii() {
        format!(r#"{{"var":"{FLAG_KEY}"}}"#)
    } else {
        quoted(&flag.escape_default().to_string())
    };
    // Not spaces, because the provider for Go trims them.
    let padding = ".".repeat(SEED_BYTES);
    let text = format!(r#"{{"cat":[{{"var":{}}},{name},"{padding}"]}}"#, quoted(attribute));
    format!(r#"{{"cat":[{PREFIX},{{"substr":[{text},0,{SEED_BYTES}]}}]}}"#)
}

/// The attribute of a [`common_seed`].
fn common_unit(seed: Node<'_>) -> Option<String> {
    let arguments =
        |node, wanted| operation(node).filter(|(name, _)| name == wanted).map(|(_, arguments)| arguments);
    let [prefix, cut] = arguments(seed, "cat")?[..] else { return None };
    let [text, _, _] = arguments(cut, "substr")?[..] else { return None };
    let [unit, name, padding] = arguments(text, "cat")?[..] else { return None };
    let is_name = name.kind() == Kind::String || variable(name)? == FLAG_KEY;
    let is_common = is_name && padding.kind() == Kind::String && compact(prefix.text()) == PREFIX;
    if is_common { variable(unit) } else { None }
}

/// `buckets` are pairs of a variant and a weight. Users without the attribute of a common seed get the default,
/// because they would otherwise all share one bucket.
pub(super) fn write<'b>(seed: Option<&'b str>, buckets: impl IntoIterator<Item = &'b str>) -> String {
    let split = fractional(seed, buckets);
    match seed.and_then(|seed| common_unit(Node::of(seed))) {
        Some(unit) => format!(r#"{{"if":[{{"var":{}}},{split}]}}"#, quoted(&unit)),
        None => split,
    }
}

/// The variant comes first in an `or`, because a `fractional` alone leaves out users who lack the hashed attribute.
pub(super) fn write_whole(seed: Option<&str>, variant: &str) -> String {
    let variant = quoted(variant);
    format!(r#"{{"or":[{variant},{}]}}"#, fractional(seed, [&*format!("[{variant},100]")]))
}

fn fractional<'b>(seed: Option<&'b str>, buckets: impl IntoIterator<Item = &'b str>) -> String {
    format!(r#"{{"fractional":{}}}"#, list(seed.into_iter().chain(buckets)))
}
