//! The daily edits: `meridian flag allow`, `deny`, `value` and `rule`. The leader makes them on the newest rules.

use clap::{Args, Subcommand};
use meridian_client::Client;
use meridian_client::proto::admin_v2::{Edit, Objects, edit};
use serde_json::{Value, json};

use super::change::{self, Terms};
use super::conditions::{self, Conditions, percent};
use super::questions;
use super::ramp::{self, Flag};
use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::line;
use crate::{findings, id_file};

#[derive(Clone, Debug, Args)]
pub struct Subject {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    id: String,
}

#[derive(Clone, Debug, Args)]
pub struct Users {
    #[command(flatten)]
    subject: Subject,
    /// The ids of users
    #[arg(value_name = "USER", required_unless_present = "from")]
    users: Vec<String>,
    /// A file with one id per line, a CSV file with a heading, or - for stdin
    #[arg(long, value_name = "FILE|-")]
    from: Option<String>,
    /// The heading of the file's column of ids [default: the only one with a name such as user_id]
    #[arg(long, value_name = "NAME", requires = "from")]
    column: Option<String>,
    /// Take these users off the list, so that the flag's other rules decide for them
    #[arg(long)]
    remove: bool,
    #[command(flatten)]
    terms: Terms,
}

#[derive(Clone, Debug, Args)]
pub struct Gives {
    /// What these users get: a variant, or any value of the flag's type [default: on, with the variants of an Unleash feature,
    /// or the only value beside the safe one]
    #[arg(long, allow_negative_numbers = true)]
    value: Option<String>,
    /// Set only this field of a JSON value, and take the others from the flag's default
    #[arg(long, value_name = "NAME", requires = "value")]
    field: Option<String>,
}

#[derive(Clone, Debug, Args)]
pub struct SetValue {
    #[command(flatten)]
    subject: Subject,
    /// A variant, or any value of the flag's type
    #[arg(allow_negative_numbers = true, required_unless_present = "safe_value")]
    value: Option<String>,
    /// Set only this field of a JSON value. A value with one field does not need it
    #[arg(long, value_name = "NAME")]
    field: Option<String>,
    /// Change what `meridian flag stop` gives
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    safe_value: Option<String>,
    /// At this time, bring back the value that the flag had before. Once it has the new one, that survives edits, stops and restores
    #[arg(long, value_name = "TIME", requires = "value", conflicts_with_all = ["safe_value", "schema"], value_parser = crate::flags::moment)]
    until: Option<u64>,
    #[command(flatten)]
    terms: Terms,
}

#[derive(Clone, Debug, Subcommand)]
pub enum RuleCommand {
    /// Show the rules of a flag or segment, with their numbers
    #[command(after_help = examples!("meridian flag rule list shop/live checkout"))]
    List(questions::RulesOf),
    /// Add a rule, or change the one that has the same conditions
    ///
    /// The first rule that matches a user decides. The new one comes last, unless that would keep its users from their
    /// value: it then goes before a wider rule or a percentage. A rule that gives off or the safe value goes before all
    /// others. Users named by `allow` and `deny` always come first.
    #[command(after_help = examples!(
        "meridian flag rule add shop/live checkout --when country=DE --share 20",
        "meridian flag rule add shop/live limit --when plan=pro --value 500",
        "meridian flag rule add shop/live layout --split grid=30,list=30"
    ))]
    Add(Box<AddRule>),
    /// Remove a rule, so that the others decide for its users
    #[command(after_help = examples!("meridian flag rule remove shop/live checkout 2"))]
    Remove {
        #[command(flatten)]
        subject: Subject,
        /// Its number in `meridian flag rule list`
        number: usize,
        #[command(flatten)]
        terms: Box<Terms>,
    },
}

#[derive(Clone, Debug, Args)]
pub struct AddRule {
    #[command(flatten)]
    subject: Subject,
    #[command(flatten)]
    conditions: Conditions,
    /// The percentage of those users that gets the value [default: 100 with --when or --segment]
    #[arg(long, value_name = "PERCENT", value_parser = percent, required_unless_present_any = ["when", "segment", "split"])]
    share: Option<f64>,
    /// What the percentage goes by, such as company. In Statsig's format, this is one of the user's customIDs
    /// [default: the user's id]
    #[arg(long, value_name = "ATTRIBUTE")]
    by: Option<String>,
    #[command(flatten)]
    gives: Gives,
    /// Divide those users between several variants, as in a=30,b=30. The remaining users are outside of the rule's percentage
    #[arg(long, value_name = "VARIANT=PERCENT", value_delimiter = ',', value_parser = part, conflicts_with_all = ["share", "value"])]
    split: Vec<Value>,
    /// Put it before the rule with this number
    #[arg(long, value_name = "N")]
    before: Option<usize>,
    #[command(flatten)]
    terms: Terms,
}

pub(super) async fn allow(client: &Client, asked: Users, gives: Gives, output: Output) -> Result<(), Exit> {
    let users = asked.ids(output)?;
    let adjustment = if asked.remove {
        json!({"remove_allowed": {"users": users}})
    } else {
        json!({"allow": {"users": users, "value": typed(gives.value, gives.field)}})
    };
    send(client, asked.subject, adjustment, asked.terms, output).await
}

pub(super) async fn deny(client: &Client, asked: Users, output: Output) -> Result<(), Exit> {
    let action = if asked.remove { "remove_denied" } else { "deny" };
    let adjustment = json!({action: {"users": asked.ids(output)?}});
    send(client, asked.subject, adjustment, asked.terms, output).await
}

pub(super) async fn value(client: &Client, asked: SetValue, output: Output) -> Result<(), Exit> {
    let SetValue { subject, value, field, safe_value, until, mut terms } = asked;
    if let Some(until_ms) = until {
        terms.timing.get_or_insert_default().until_ms = until_ms;
    }
    let values = json!({"value": typed(value, field.clone()), "safe_value": typed(safe_value, field)});
    send(client, subject, json!({"value": values}), terms, output).await
}

pub(super) async fn rule(client: &Client, command: RuleCommand, output: Output) -> Result<(), Exit> {
    match command {
        RuleCommand::List(get) => questions::rules(client, get, output).await,
        RuleCommand::Add(add) => {
            let AddRule { subject, conditions, share, by, gives, split, before, terms } = *add;
            let mut rule = json!({
                "conditions": conditions.into_json(),
                "share": share.unwrap_or(100.0),
                "by": by,
                "value": typed(gives.value, gives.field),
                "before": before,
            });
            // A leader of 0.7.0 refuses this field.
            if !split.is_empty() {
                rule["split"] = split.into();
            }
            send(client, subject, json!({"add_rule": rule}), terms, output).await
        }
        RuleCommand::Remove { subject, number, terms } => {
            send(client, subject, json!({"remove_rule": {"number": number}}), *terms, output).await
        }
    }
}

impl Users {
    fn ids(&self, output: Output) -> Result<Vec<String>, Exit> {
        let mut ids: Vec<_> =
            self.users.iter().flat_map(|it| conditions::list(it)).map(str::to_owned).collect();
        if ids.iter().any(|id| id.starts_with("id=")) {
            return Err(CommandError::new(Kind::Usage, "write the ids of users without `id=`").into());
        }
        if let Some(path) = &self.from {
            let (file, more) = id_file::read_with_ids(path, self.column.as_deref())?;
            output.note(&clean(&file.summary()));
            file.warnings.into_iter().for_each(|warning| output.note(&findings::line(&warning.into())));
            ids.extend(more);
        }
        Ok(ids)
    }
}

fn part(text: &str) -> Result<Value, String> {
    let (value, share) = text.rsplit_once('=').ok_or("write it as a=30,b=30")?;
    Ok(json!({"value": {"text": value.trim()}, "share": percent(share.trim())?}))
}

fn typed(text: Option<String>, field: Option<String>) -> Option<Value> {
    text.map(|text| json!({"text": text, "field": field}))
}

async fn send(
    client: &Client,
    subject: Subject,
    adjustment: Value,
    terms: Terms,
    output: Output,
) -> Result<(), Exit> {
    let Subject { environment: at, id } = subject;
    let mut edit = Edit::default();
    edit.id.clone_from(&id);
    edit.content = Some(edit::Content::Adjust(adjustment.to_string().into()));
    let mut objects = Objects::default();
    objects.edits = vec![edit];
    let is_made_now = change::send_and_tell(client, &at, objects, 0, terms, output).await?;
    // Any other answer has described what the change would do. A failed look-up only shortens this one.
    if is_made_now
        && output.is_text()
        && let Ok(flag) = Flag::read_newest(client, &at, &id, ramp::Users::OfRule).await
    {
        output.show(&line((), |_, _| flag.who_has()))?;
    }
    Ok(())
}
