//! `meridian flag create`: a flag that is on or off, with at most one rule.

use clap::Args;
use meridian_client::Client;
use meridian_client::proto::admin_v2::{Edit, Objects, edit};
use serde_json::{Value, json};

use super::change::{self, Terms};
use crate::flags::or_empty;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};

#[derive(Clone, Debug, Args)]
pub struct Create {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name that applications ask for
    name: String,
    /// What the flag is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// The application scope that the flag belongs to. May be repeated
    #[arg(long, value_name = "NAME")]
    target: Vec<String>,
    /// Only users who meet this: country=DE,AT or 'country!=DE' or 'email ends_with @shop.com'. May be repeated, and all
    /// must hold. The user's id is targetingKey in flagd, userID in Statsig and userId in Unleash
    ///
    /// The operators, of which each format has most: is_one_of, is_none_of, contains, contains_none, starts_with,
    /// starts_with_none, ends_with, ends_with_none, matches, equals, below, at_most, above, at_least, version_is,
    /// version_is_not, version_below, version_at_most, version_above, version_at_least, version_same_major,
    /// version_same_minor, before, after, is_true, is_false, is_set, is_not_set, in_id_list, not_in_id_list.
    #[arg(long, value_name = "CONDITION", value_parser = condition)]
    when: Vec<Value>,
    /// Only users in this segment, by its name or its id in `flag list`. May be repeated
    #[arg(long, value_name = "ID")]
    segment: Vec<String>,
    /// The percentage of those users that gets the flag [default: 100 with --when or --segment, or else 0]
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    share: Option<f64>,
    /// The format of the environment's first version
    #[arg(long, value_parser = crate::format::object_parser())]
    format: Option<DocumentFormat>,
    #[command(flatten)]
    terms: Terms,
}

pub(super) async fn run(client: &Client, create: Create, output: Output) -> Result<(), Exit> {
    create.when.iter().filter_map(likely_mistake).for_each(|warning| output.warn(&warning));
    let segments = create.segment.iter().map(|id| json!({"kind": "segment", "segment": id}));
    let conditions: Vec<_> = segments.chain(create.when).collect();
    let share = create.share.or((!conditions.is_empty()).then_some(100.0));
    let rules =
        Vec::from_iter(share.map(|share| json!({"conditions": conditions, "share": share, "gives": "on"})));
    let flag = json!({"name": create.name, "description": or_empty(create.description), "targets": create.target, "rules": rules});

    let mut edit = Edit::default();
    edit.id.clone_from(&create.name);
    edit.content = Some(edit::Content::Create(flag.to_string().into()));
    let mut objects = Objects::default();
    objects.edits = vec![edit];
    objects.format = or_empty(create.format);
    let awaits_share = share.is_none() && !create.terms.validate_only;
    change::send(client, &create.environment, objects, 0, create.terms, output).await?;
    if awaits_share {
        super::note_ramp(&create.environment, &create.name, None, output);
    }
    Ok(())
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
        (attribute.trim(), operator, values)
    };
    if attribute.is_empty() || attribute.ends_with(|c| "^$*+-/%&|?:".contains(c)) {
        return Err(FORMS);
    }
    let values = match operator {
        _ if values.is_empty() => Vec::new(),
        // A comma is a part of a pattern.
        "matches" => vec![values],
        _ => values.split(',').map(str::trim).collect(),
    };
    Ok(json!({"kind": "attribute", "attribute": attribute, "operator": operator, "values": values}))
}

/// Finds a value that has the syntax of another language. It is not refused, because any text is a valid value.
fn likely_mistake(condition: &Value) -> Option<String> {
    if condition["operator"] == "matches" {
        return None;
    }
    let values = condition["values"].as_array()?;
    values.iter().filter_map(Value::as_str).find_map(|value| {
        let joins = ["&", "|", " and ", " AND ", " or ", " OR "].iter().any(|word| value.contains(word));
        if joins && value.contains('=') {
            Some(format!("--when takes {value:?} as one value: give each condition its own --when"))
        } else if value.starts_with(['\'', '"']) || value.ends_with(['\'', '"']) {
            Some(format!(
                "--when keeps the quotes as a part of the value {value}: write the value without them"
            ))
        } else {
            None
        }
    })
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
