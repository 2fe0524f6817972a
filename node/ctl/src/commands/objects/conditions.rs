//! The options that say which users a rule is for.

use clap::Args;
use serde_json::{Value, json};

#[derive(Clone, Debug, Args)]
pub(super) struct Conditions {
    /// Only users who meet this: country=DE,AT or 'id!=u-17' or 'email ends_with @shop.com'. May be repeated, and all
    /// must hold. `id` is the user's id in every format
    ///
    /// Commas or line breaks separate the values of a list. The operators, of which each format has most: is_one_of,
    /// is_none_of, contains, contains_none, starts_with, starts_with_none, ends_with, ends_with_none, matches, equals,
    /// below, at_most, above, at_least, version_is, version_is_not, version_below, version_at_most, version_above,
    /// version_at_least, version_same_major, version_same_minor, before, after, is_true, is_false, is_set, is_not_set,
    /// in_id_list, not_in_id_list.
    #[arg(long, value_name = "CONDITION", value_parser = condition)]
    when: Vec<Value>,
    /// Only users in this segment, by its name or its id in `flag list`. May be repeated
    #[arg(long, value_name = "ID")]
    segment: Vec<String>,
}

impl Conditions {
    /// As the model of rules has them.
    pub(super) fn into_json(self) -> Vec<Value> {
        let segments = self.segment.into_iter().map(|id| json!({"kind": "segment", "segment": id}));
        segments.chain(self.when).collect()
    }
}

/// The node knows the operators, and refuses an unknown one.
fn condition(text: &str) -> Result<Value, &'static str> {
    const FORMS: &str =
        "write it as country=DE,AT or 'country!=DE', or with a named operator, as 'age at_least 18'";
    let is_sign = |c: char| "=!<>~".contains(c);
    let (first, rest) = first_word(text);
    let (second, rest) = first_word(rest);
    let is_named = !second.is_empty() && second.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    let (attribute, operator, values) = if is_named && !first.contains(is_sign) {
        (first, second, rest)
    } else {
        let (attribute, rest) = text.split_at(text.find(is_sign).ok_or(FORMS)?);
        let values = rest.trim_start_matches(is_sign);
        let operator = match &rest[..rest.len() - values.len()] {
            "=" => "is_one_of",
            "!=" => "is_none_of",
            _ => return Err(FORMS),
        };
        if values.contains('=')
            && ["&", "|", " and ", " AND ", " or ", " OR "].iter().any(|it| values.contains(it))
        {
            return Err(
                "give each condition its own --when. If this is one value, write it as 'url is_one_of VALUE'",
            );
        }
        (attribute.trim(), operator, values)
    };
    if attribute.is_empty() || attribute.ends_with(|c| "^$*+-/%&|?:".contains(c)) {
        return Err(FORMS);
    }
    // A comma and a quote are parts of a pattern.
    let values = if operator == "matches" { vec![values] } else { list(values) };
    let has_quotes = |value: &&str| value.starts_with(['\'', '"']);
    if operator != "matches" && values.iter().any(has_quotes) {
        return Err("the quotes would be a part of the value, so no user would match: leave them out");
    }
    Ok(json!({"kind": "attribute", "attribute": attribute, "operator": operator, "values": values}))
}

/// The values between commas and line breaks.
pub(super) fn list(text: &str) -> Vec<&str> {
    let lines =
        text.lines().map(|line| line.trim_start_matches('\u{feff}').trim()).filter(|line| !line.is_empty());
    lines.flat_map(|line| line.split_terminator(',')).map(str::trim).collect()
}

/// The first word, and the rest.
fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_once(char::is_whitespace).map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

pub(super) fn percent(text: &str) -> Result<f64, String> {
    let share = text.trim_end_matches(['%', ' ']).parse().ok().filter(|share| (0.0..=100.0).contains(share));
    share.ok_or_else(|| "write a number from 0 to 100, such as 12.5".to_owned())
}
