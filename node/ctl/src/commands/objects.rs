//! `meridian flag`.

mod adjust;
mod change;
mod conditions;
mod copy;
mod create;
mod file;
mod list;
mod questions;
mod ramp;
mod try_user;
mod unused;

use clap::builder::Resettable;
use clap::{Args, Subcommand};
use meridian_api::views::is_running;
use meridian_client::Client;
use meridian_client::proto::admin::ObjectChange;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin_v2::{Edit, Objects};

pub(crate) use self::create::{SegmentCommand, segment};
use super::rollout::status::last_rollout;
use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::or_empty;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{clean, shell_word};

#[derive(Clone, Debug, Subcommand)]
pub enum ObjectCommand {
    /// List the flags and segments of an environment, and which users get each flag
    #[command(after_help = examples!("meridian flag list shop/live --search 'new flow' --recent", "meridian flag list shop/live --off"))]
    List(list::List),
    /// Print the JSON of flags, as a file that you can edit and pass to `set`
    #[command(after_help = examples!("meridian flag get shop/live checkout > checkout.json"))]
    Get(questions::Get),
    /// Show which flags use a flag or segment, and what it uses itself
    #[command(after_help = examples!("meridian flag refs shop/live segment:staff --indirect", "meridian flag refs shop/live target/web"))]
    Refs(questions::Refs),
    /// List the versions that changed a flag, newest first
    #[command(after_help = examples!("meridian flag history shop/live checkout"))]
    History {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        id: String,
        /// Maximum number of versions
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
    },
    /// Show what one user gets from a flag, and by which rule
    #[command(after_help = examples!("meridian flag try shop/live checkout id=u-17 country=DE"))]
    Try(try_user::Try),
    /// Add a flag that is on or off, or that has values
    #[command(after_help = examples!(
        "meridian flag create shop/staging checkout --when country=DE --share 10",
        "meridian flag create shop/live invoices --share 30 --by company",
        "meridian flag create shop/live limit --value 100 --safe-value 50",
        "meridian flag create shop/live bank --variants old=acme,new=fast"
    ))]
    Create(create::Create),
    /// Give a flag to these users, whatever its other rules say
    #[command(after_help = examples!(
        "meridian flag allow shop/live checkout u-17 u-18",
        "meridian flag allow shop/live checkout --from testers.txt --remove"
    ))]
    #[command(mut_arg("value", |value| value.conflicts_with("remove")))]
    Allow {
        #[command(flatten)]
        users: adjust::Users,
        #[command(flatten)]
        gives: adjust::Gives,
    },
    /// Keep these users out of a flag, whatever its other rules say. They get off, or the flag's safe value
    #[command(after_help = examples!("meridian flag deny shop/live checkout u-19"))]
    Deny(adjust::Users),
    /// Set the value of all users that no rule selects. What a stop gives changes only with --safe-value
    #[command(after_help = examples!(
        "meridian flag value shop/live limit 200",
        "meridian flag value shop/live limits 30 --field mb",
        "meridian flag value shop/live limit --safe-value 50",
        "meridian flag value shop/live fee 0 --at 2027-03-01T09:00+01:00 --until 2027-03-03T00:00+01:00"
    ))]
    Value(adjust::SetValue),
    /// List, add and remove the rules of a flag or segment
    #[command(subcommand)]
    Rule(adjust::RuleCommand),
    /// Show which flags SDKs have used, and which have given everybody one value
    ///
    /// "Not seen" is no proof, because an application that reports nothing can share a key with one that does, and a yearly
    /// job can miss the period. A Statsig flag is at most "maybe in pages", because servers do not report the start values
    /// that they make for pages.
    #[command(after_help = examples!("meridian flag unused shop/live --for 30d"))]
    Unused(unused::Unused),
    /// Set the percentage of users that get a flag, or let the cluster raise it step by step while a check passes
    ///
    /// With --require, the command returns when the ramp is queued. With --run, it stays to run the check, and exits with
    /// 13 if it has stopped the flag or someone else has changed it. --wait-for then limits how far a step may overrun its
    /// bake time, and has no default. If the command is interrupted, the ramp waits until you run it again.
    #[command(after_help = examples!(
        "meridian flag ramp shop/live checkout 10",
        "meridian flag ramp shop/live checkout 10 --everyone-else",
        "meridian flag ramp shop/live checkout 1,10,50,100 --bake 4h --require errors",
        "meridian flag ramp shop/live checkout 1,10,50,100 --bake 30m --run './errors.sh {share}'"
    ))]
    Ramp(ramp::Ramp),
    /// Compare two environments, or copy flags from one to the other
    ///
    /// A copy includes the rules of a flag, and brings missing segments along. A flag that exists in the destination
    /// keeps its switch, its safe value, its named users, its percentages and the rules that were added there, and a new
    /// rule arrives at 0 %. A new flag arrives turned off.
    #[command(after_help = examples!("meridian flag copy shop/staging shop/live", "meridian flag copy shop/staging shop/live checkout"))]
    Copy(copy::Copy),
    /// Add, replace or delete the flags and segments in a file, as one new version
    ///
    /// The file is a JSON object that maps ids to definitions, where null deletes a flag. If the file has a "version",
    /// your changes are merged with those that others have made since, field by field. If they conflict, the command
    /// exits with 4 and changes nothing.
    #[command(after_help = examples!(
        "meridian flag set shop/live checkout.json",
        r#"echo '{"config/limits": {"defaultValue": {"mb": 30}}}' | meridian flag set shop/live - --merge"#
    ))]
    Set {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The file with the definitions, or - for stdin
        #[arg(value_name = "FILE|-")]
        file: String,
        /// Change only the given fields (JSON merge patch, RFC 7396)
        #[arg(long)]
        merge: bool,
        /// The format of the environment's first version
        #[arg(long, value_parser = crate::format::object_parser())]
        format: Option<DocumentFormat>,
        #[command(flatten)]
        terms: change::Terms,
    },
    /// Turn flags on. To end a kill switch, use `meridian flag resume`
    #[command(after_help = examples!(
        "meridian flag enable shop/live checkout new_search",
        "meridian flag enable shop/live banner --queue --wait",
        "meridian flag enable shop/live sale --at 2027-03-01T09:00+01:00 --until 2027-03-03T00:00+01:00"
    ))]
    Enable {
        #[command(flatten)]
        named: Named,
        /// Turn the flags off again at this time. Once they are on, that survives edits, stops and restores
        #[arg(long, value_name = "TIME", value_parser = crate::flags::moment)]
        until: Option<u64>,
    },
    /// Turn flags off. In an incident use `meridian flag stop` instead, because a later publish cannot undo that
    #[command(after_help = examples!(
        "meridian flag disable shop/live checkout --message 'cart is slow'",
        "meridian flag disable shop/live checkout --now --reason 'INC-812: charges twice'"
    ))]
    Disable(Named),
    /// The kill switch: give every user the safe value of these flags, until `meridian flag resume`
    ///
    /// The stop reaches all regions immediately, also during a rollout, and lasts through later publishes, rollbacks
    /// and mirror updates. The safe value is the flag's `meridianSafeValue`, or false for an ordinary on/off flag.
    /// For any other flag, name the value. Where that needs an approval, --queue asks for one.
    #[command(after_help = examples!(
        "meridian flag stop shop/live checkout --reason 'INC-812: charges twice'",
        "meridian flag stop shop/live discount --value 5",
        "meridian flag stop shop/app features.checkout"
    ))]
    #[command(mut_arg("now", |now| now.requires(Resettable::Reset).hide_short_help(true)))]
    #[command(mut_arg("queue", |queue| queue.hide_short_help(true)))]
    #[command(mut_arg("at", |at| at.hide(true)))]
    Stop {
        #[command(flatten)]
        named: Named,
        /// What every user gets instead of the flag's safe value: a variant, or any value of the flag's type
        #[arg(long, allow_negative_numbers = true)]
        value: Option<String>,
    },
    /// End the kill switch of these flags, and serve their latest definitions again
    ///
    /// If a running rollout changes a flag, the flag stays stopped in each region until that rollout reaches it.
    #[command(after_help = examples!(
        "meridian flag resume shop/live checkout --dry-run",
        "meridian flag resume shop/live checkout --now --reason 'INC-812 is fixed'"
    ))]
    #[command(mut_arg("again", |again| again.help("Resume even though a fix for this flag is still queued")))]
    Resume(Named),
    /// Delete flags or segments. This is refused if another flag still refers to them
    #[command(after_help = examples!("meridian flag delete shop/live old_banner --dry-run"))]
    Delete(Named),
    /// Undo the last change of these flags in all regions immediately, without touching other flags
    ///
    /// This is refused if that change is itself a rollback, has created the flag, or has turned it off as planned.
    #[command(after_help = examples!(
        "meridian flag rollback shop/live checkout --reason INC-812",
        "meridian flag rollback shop/live checkout --to 41"
    ))]
    Rollback {
        #[command(flatten)]
        named: Named,
        /// Restore the flags as they were in this version, stage by stage like any edit. A flag that did not exist then is
        /// deleted
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        to: Option<u64>,
    },
}

/// The revision of the API in which version 0 stands for the one before a flag's last change.
const LAST_CHANGE_REVISION: u32 = 6;

/// The revision of the API that merges. An older leader would overwrite a colleague's change instead.
const MERGE_REVISION: u32 = 6;

#[derive(Clone, Debug, Args)]
pub struct Named {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
    #[command(flatten)]
    terms: change::Terms,
}

/// `NAME=VALUE` on the command line.
#[derive(Clone, Debug)]
struct Attribute {
    name: String,
    value: String,
}

pub(crate) async fn run(client: &Client, command: ObjectCommand, output: Output) -> Result<(), Exit> {
    let mut objects = Objects::default();
    let (Named { environment, ids, terms }, change) = match command {
        ObjectCommand::List(list) => return list::run(client, list, output).await,
        ObjectCommand::Try(asked) => return try_user::run(client, asked, output).await,
        ObjectCommand::Create(create) => return create::flag(client, create, output).await,
        ObjectCommand::Allow { users, gives } => return adjust::allow(client, users, gives, output).await,
        ObjectCommand::Deny(users) => return adjust::deny(client, users, output).await,
        ObjectCommand::Value(asked) => return adjust::value(client, asked, output).await,
        ObjectCommand::Rule(command) => return adjust::rule(client, command, output).await,
        ObjectCommand::Unused(asked) => return unused::run(client, asked, output).await,
        ObjectCommand::Ramp(asked) => return Box::pin(ramp::run(client, asked, output)).await,
        ObjectCommand::Copy(copy) => return copy::run(client, copy, output).await,
        ObjectCommand::Get(get) => return questions::get(client, get, output).await,
        ObjectCommand::Refs(refs) => return questions::refs(client, refs, output).await,
        ObjectCommand::History { environment, id, limit } => {
            note_running_rollout(client, &environment, output).await;
            return super::history::of_object(client, &environment, id, limit, output).await;
        }
        ObjectCommand::Set { environment, file, merge, format, mut terms } => {
            let file = file::read(&file, if merge { Change::Merge } else { Change::Put })?;
            objects.changes = file.changes;
            objects.format = or_empty(format);
            let other = file.version_of.filter(|of| *of != environment.to_string());
            if other.is_some() {
                output.note(
                    "the file is from another environment, so it replaces switches and salts too; `meridian flag copy` keeps them",
                );
            } else if file.version > 0 {
                (terms.read_version, terms.needs) = (Some(file.version), MERGE_REVISION);
            }
            return change::send(client, &environment, objects, 0, terms, output).await;
        }
        ObjectCommand::Stop { named: Named { environment, ids, mut terms }, value } => {
            if terms.at.is_some() {
                let error = CommandError::new(Kind::Usage, "a stop never waits");
                return Err(error.hint("schedule `meridian flag disable` instead").into());
            }
            terms.now = true;
            for id in ids {
                let mut stop = Edit::default();
                stop.id = id;
                stop.active = Some(false);
                stop.value.clone_from(&value);
                objects.edits.push(stop);
            }
            return change::send(client, &environment, objects, 0, terms, output).await;
        }
        ObjectCommand::Resume(Named { environment, ids, terms }) => {
            for id in ids {
                let mut resume = Edit::default();
                resume.id = id;
                resume.resume = true;
                objects.edits.push(resume);
            }
            return change::send(client, &environment, objects, 0, terms, output).await;
        }
        ObjectCommand::Enable { mut named, until } => {
            if let Some(until_ms) = until {
                named.terms.timing.get_or_insert_default().until_ms = until_ms;
            }
            (named, Change::Enabled(true))
        }
        ObjectCommand::Disable(named) => (named, Change::Enabled(false)),
        ObjectCommand::Delete(named) => (named, Change::Delete(true)),
        ObjectCommand::Rollback { named, to: Some(to) } => (named, Change::AsInVersion(to)),
        ObjectCommand::Rollback { mut named, to: None } => {
            if named.terms.queue || named.terms.at.is_some() {
                let error = CommandError::new(Kind::Usage, "a rollback without a version never waits");
                return Err(error.hint("leave out --queue and --at, or name a version with --to").into());
            }
            named.terms.needs = LAST_CHANGE_REVISION;
            (named, Change::AsInVersion(0))
        }
    };
    objects.changes =
        ids.iter().map(|id| ObjectChange { id: id.clone(), change: Some(change.clone()) }).collect();
    change::send(client, &environment, objects, 0, terms, output).await?;
    if let ([id], Change::Enabled(true), true) = (&ids[..], change, output.is_text())
        && let Ok(flag) = ramp::Flag::read_newest(client, &environment, id, ramp::Users::OfRule).await
        && flag.awaits_share()
    {
        note_ramp(&environment, id, flag.condition().as_deref(), output);
    }
    Ok(())
}

/// `condition` is that of the rule with the percentage.
fn note_ramp(at: &EnvironmentName, id: &str, condition: Option<&str>, output: Output) {
    let id = shell_word(id);
    let users = condition.map_or_else(String::new, |condition| format!(" of the users for whom {condition}"));
    output.note(&clean(&format!(
        "hint: no user gets it yet; `meridian flag ramp {at} {id} 10` gives it to 10 %{users}"
    )));
}

/// For an answer that does not tell of rollouts. A failure is left to the command's own call.
async fn note_running_rollout(client: &Client, at: &EnvironmentName, output: Output) {
    if output.is_text() {
        let running = last_rollout(client, at).await.filter(|last| is_running(last.base.state()));
        note_rollout(running.map_or(0, |running| running.base.version), output);
    }
}

/// `rollout` is the version of the running rollout, or 0.
fn note_rollout(rollout: u64, output: Output) {
    if rollout > 0 {
        output.note(&format!(
            "this is the newest version; regions that the rollout of {rollout} has not reached serve an older one"
        ));
    }
}

fn attribute(text: &str) -> Result<Attribute, String> {
    let (name, value) =
        text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write it as country=DE")?;
    Ok(Attribute { name: name.to_owned(), value: value.to_owned() })
}
