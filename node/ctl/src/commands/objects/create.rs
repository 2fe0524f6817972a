//! `meridian flag create` and `meridian segment create`: a new object with at most one rule.

use clap::{Args, Subcommand};
use meridian_client::Client;
use meridian_client::proto::admin_v2::{Edit, Objects, edit};
use serde_json::{Value, json};

use super::change::{self, Terms};
use super::conditions::{Conditions, percent};
use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::or_empty;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};

/// A leader of 0.7.0 would declare the value of a setting safe.
const SETTINGS_REVISION: u32 = 6;

#[derive(Clone, Debug, Args)]
pub struct Create {
    #[command(flatten)]
    new: New,
    /// The application scope that the flag belongs to. May be repeated
    #[arg(long, value_name = "NAME")]
    target: Vec<String>,
    /// The percentage of those users that gets the flag [default: 100 with --when or --segment, or else 0]
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    share: Option<f64>,
    /// What the percentage goes by, such as company, so that colleagues get the same. In Statsig's format, this is one
    /// of the user's customIDs [default: the user's id]
    #[arg(long, value_name = "ATTRIBUTE")]
    by: Option<String>,
    /// Serve this number, text or JSON object instead of on and off
    #[arg(long, allow_negative_numbers = true, conflicts_with_all = ["variants", "when", "segment", "share", "by"])]
    value: Option<String>,
    /// What `meridian flag stop` gives. Without it, a stop of a flag with --value must name a value [default: off, or the
    /// first of --variants]
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    safe_value: Option<String>,
    /// Put --value or each variant into this field of a JSON object, which Statsig's format needs
    #[arg(long, value_name = "NAME", requires = "value")]
    field: Option<String>,
    /// Serve named values instead of on and off, as in old=acme,new=fast. The first is the default and the safe value,
    /// and the flag's rule gives the second. Repeat the option for values that have commas
    #[arg(long, value_name = "NAME=VALUE", value_parser = variants)]
    variants: Vec<Variants>,
}

#[derive(Clone, Debug, Subcommand)]
pub enum SegmentCommand {
    /// Add a segment, which is empty unless you give a condition. To change, list or delete it, use the commands of
    /// `meridian flag` with its name
    #[command(after_help = examples!(
        "meridian segment create shop/live staff --when 'email ends_with @shop.com'",
        "meridian segment create shop/live blocked"
    ))]
    Create(New),
}

#[derive(Clone, Debug, Args)]
pub struct New {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// Its name
    name: String,
    /// What it is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    conditions: Conditions,
    /// The format of the environment's first version
    #[arg(long, value_parser = crate::format::object_parser())]
    format: Option<DocumentFormat>,
    #[command(flatten)]
    terms: Terms,
}

#[derive(Clone, Debug)]
struct Variants(Vec<Variant>);

#[derive(Clone, Debug)]
struct Variant {
    name: String,
    text: String,
}

pub(super) async fn flag(client: &Client, create: Create, output: Output) -> Result<(), Exit> {
    let Create { mut new, target, share, by, value, mut safe_value, field, variants } = create;
    let is_setting = value.is_some();
    let mut variants: Vec<_> = variants.into_iter().flat_map(|it| it.0).collect();
    variants.extend(value.map(|text| Variant { name: "value-1".to_owned(), text }));
    if let Some(field) = &field {
        let safe = if is_setting { safe_value.as_mut() } else { None };
        for text in variants.iter_mut().map(|variant| &mut variant.text).chain(safe) {
            *text = with_field(field, text);
        }
    }
    let conditions = new.conditions.clone().into_json();
    let share = share.or((!conditions.is_empty()).then_some(100.0)).or(by.as_ref().map(|_by| 0.0));
    let gives = match &variants[..] {
        [] => "on",
        [_, second, ..] => &second.name,
        [_] if share.is_some() => {
            return Err(CommandError::new(
                Kind::Usage,
                "the rule has no value to give: add a second variant",
            )
            .into());
        }
        [only] => &only.name,
    };
    let rules = Vec::from_iter(
        share.map(|share| json!({"conditions": conditions, "share": share, "gives": gives, "by": by})),
    );
    let mut flag = json!({"targets": target, "rules": rules});
    let value_type = value_type(&variants);
    if let Some(text) = &safe_value {
        let name = safe_variant(&mut variants, text, is_setting)?;
        flag["safe_value"] = Value::from(name).to_string().into();
    }
    if let Some(first) = variants.first() {
        flag["otherwise"] = first.name.as_str().into();
        flag["value_type"] = value_type.into();
        flag["variants"] = variants.iter().map(|variant| variant.to_json(value_type)).collect();
    }
    if is_setting || safe_value.is_some() {
        new.terms.needs = SETTINGS_REVISION;
    }
    let awaits_share = share.is_none() && variants.is_empty() && !new.terms.validate_only;
    let (at, name) = (new.environment.clone(), new.name.clone());
    send(client, new, flag, output).await?;
    if awaits_share {
        super::note_ramp(&at, &name, None, output);
    }
    Ok(())
}

pub(crate) async fn segment(client: &Client, command: SegmentCommand, output: Output) -> Result<(), Exit> {
    let SegmentCommand::Create(new) = command;
    let conditions = new.conditions.clone().into_json();
    let rules = if conditions.is_empty() { json!([]) } else { json!([{"conditions": conditions}]) };
    send(client, new, json!({"kind": "segment", "rules": rules}), output).await
}

async fn send(client: &Client, new: New, mut rules: Value, output: Output) -> Result<(), Exit> {
    rules["name"] = new.name.as_str().into();
    rules["description"] = or_empty(new.description).into();
    let mut edit = Edit::default();
    edit.id = new.name;
    edit.content = Some(edit::Content::Create(rules.to_string().into()));
    let mut objects = Objects::default();
    objects.edits = vec![edit];
    objects.format = or_empty(new.format);
    change::send(client, &new.environment, objects, 0, new.terms, output).await
}

fn with_field(field: &str, text: &str) -> String {
    let json = if serde_json::from_str::<Value>(text).is_ok() {
        text.to_owned()
    } else {
        Value::from(text).to_string()
    };
    format!("{{{}:{json}}}", Value::from(field))
}

/// The name of the variant for `--safe-value`. A setting gets a further one, but elsewhere that would hide a misspelt name.
fn safe_variant(variants: &mut Vec<Variant>, text: &str, is_setting: bool) -> Result<String, CommandError> {
    let by_name = variants.iter().find(|it| !is_setting && it.name == text);
    if let Some(variant) = by_name.or_else(|| variants.iter().find(|it| it.text == text)) {
        return Ok(variant.name.clone());
    } else if is_setting {
        variants.push(Variant { name: "value-2".to_owned(), text: text.to_owned() });
        return Ok("value-2".to_owned());
    }
    let names: Vec<_> = variants.iter().map(|it| &*it.name).collect();
    let choices = match (&names[..], text) {
        ([], "on" | "true") => return Ok("on".to_owned()),
        ([], "off" | "false") => return Ok("off".to_owned()),
        ([], _) => "on or off".to_owned(),
        _ => names.join(" or "),
    };
    Err(CommandError::new(Kind::Usage, format!("the flag does not have this safe value: name {choices}")))
}

impl Variant {
    fn to_json(&self, value_type: &str) -> Value {
        let Self { name, text } = self;
        let is_json = value_type != "text" || serde_json::from_str::<String>(text).is_ok();
        json!({"name": name, "value": if is_json { text.clone() } else { Value::from(text.as_str()).to_string() }})
    }
}

/// The type that all values have. Values of mixed types are texts, such as `none` and `5`.
fn value_type(variants: &[Variant]) -> &'static str {
    let type_of = |text: &str| match serde_json::from_str(text) {
        Ok(Value::Bool(_)) => "boolean",
        Ok(Value::Number(_)) => "number",
        // The node says what is wrong with an object.
        _ if text.starts_with('{') => "json",
        _ => "text",
    };
    let first = variants.first().map_or("text", |first| type_of(&first.text));
    if variants.iter().all(|it| type_of(&it.text) == first) { first } else { "text" }
}

fn variants(text: &str) -> Result<Variants, &'static str> {
    let variant = |text: &str| {
        let (name, text) = text.split_once('=').ok_or("write it as old=acme,new=fast")?;
        Ok(Variant { name: name.trim().to_owned(), text: text.trim().to_owned() })
    };
    let whole = variant(text)?;
    // The commas of JSON are its own.
    if serde_json::from_str::<Value>(&whole.text).is_ok() {
        return Ok(Variants(vec![whole]));
    }
    text.split(',').map(variant).collect::<Result<_, _>>().map(Variants)
}
