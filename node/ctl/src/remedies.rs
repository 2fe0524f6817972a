//! The command's words for the remedies of a refusal, in one table.

use meridian_client::proto::admin_v2::{Advice, Objection, Remedy};
use meridian_client::proto::reason;
use meridian_client::{Accept, DetailedError, Error};

use crate::error::CommandError;
use crate::text::{clean, shell_word};

/// The commands differ in their options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Publish,
    Apply,
    List,
    Rollback,
    /// `meridian flag` and its like.
    Edit,
}

/// The error of a refused write, with each objection and the ways past it.
pub(crate) fn refused(detailed: DetailedError, command: Command, at: &str) -> CommandError {
    let DetailedError { mut error, advice, .. } = detailed;
    let Advice { fact, remedies, mut objections, .. } = advice.unwrap_or_default();
    if objections.is_empty() {
        objections.push(Objection::default());
        objections[0].remedies = remedies;
    }
    let own = hint(&objections[0], command, at);
    // The message has the node's advice, which may name options that this command lacks.
    if let Error::Refused { message, .. } = &mut error
        && !own.is_empty()
        && !fact.is_empty()
    {
        *message = fact;
    }
    // A pin tells more about a rollback than the log does.
    objections
        .dedup_by(|later, earlier| later.reason == earlier.reason && later.reason == reason::REVERTED_BEFORE);
    let others = objections[1..].iter().map(|other| match hint(other, command, at) {
        hint if hint.is_empty() => clean(&other.fact).into_owned(),
        hint => format!("{}: {hint}", clean(&other.fact)),
    });
    let error = CommandError::from(error).also(others.collect());
    if own.is_empty() { error } else { error.hint(own) }
}

/// Empty if the message says all. Options end the line, so that they are easy to paste.
pub(crate) fn hint(objection: &Objection, command: Command, at: &str) -> String {
    let ways = objection.remedies().filter_map(|remedy| words(remedy, objection, command, at));
    ways.collect::<Vec<_>>().join("; ")
}

fn words(remedy: Remedy, objection: &Objection, command: Command, at: &str) -> Option<String> {
    let Objection { names, version, switches_on, .. } = objection;
    let each =
        |option: &str| names.iter().map(|id| format!(" {option}{}", shell_word(id))).collect::<String>();
    let undo = if *switches_on { "to undo it, which may switch the flag on" } else { "to undo it" };
    Some(match (remedy, command) {
        (Remedy::Correct, _) if objection.reason == reason::REVERTED_BEFORE => "correct the file".to_owned(),
        (Remedy::Correct, Command::List) => "copy the change into the file".to_owned(),
        (Remedy::Correct, _) => format!("copy the change from `meridian get {at}` into the file"),
        (Remedy::ExpectVersion, _) if *version > 0 => {
            format!("to publish the file as it is, add: --expect-version {version}")
        }
        (Remedy::ExpectVersion, _) => {
            "if the file came from `get`, add the --expect-version that it printed".to_owned()
        }
        (Remedy::Rollback, _) => format!("`meridian rollback {at}` undoes that version"),
        (Remedy::KeepPins, _) => "to publish only the rest, add --keep-pins".to_owned(),
        (Remedy::Over, _) if names.is_empty() => {
            "to undo the changes, add --expect-version with the newest version, or --over ID for each"
                .to_owned()
        }
        (Remedy::Over, _) => format!("{undo}, add:{}", each("--over ")),
        (Remedy::Again, _) if !names.is_empty() => "to serve what was rolled back, add: --again".to_owned(),
        (Remedy::RemovePins, _) => format!(
            "a policy-only token cannot undo it, so ask a colleague to run `meridian pin remove {at}{} --reason TEXT`",
            if names.is_empty() { " ID".to_owned() } else { each("") }
        ),
        (Remedy::Accept, _) if !names.is_empty() => accept(names.iter().map(String::as_str)),
        (Remedy::Colleague, _) => {
            "correct it, or let a colleague publish it, because a policy-only token cannot use --accept"
                .to_owned()
        }
        (Remedy::Queue, Command::Edit) => "add --queue to ask for an approval".to_owned(),
        (Remedy::Wait, Command::Edit) => format!(
            "add `--queue` to make the change after the rollout, or `--now --reason TEXT` to change all regions \
             immediately; to undo what is rolling out, run `meridian rollout abort {at} --reason TEXT`"
        ),
        (Remedy::Abort, Command::Edit) => format!(
            "`meridian rollout abort {at} --reason TEXT` undoes the whole rollout immediately; `meridian flag stop {at} \
             FLAG` stops one flag"
        ),
        (Remedy::Narrow, Command::Edit) => {
            format!(
                "use `meridian flag stop {at} FLAG` or `meridian flag set {at} FILE --merge --now --reason TEXT`"
            )
        }
        _ => return None,
    })
}

/// The way past the findings of these checks.
pub(crate) fn accept<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.collect();
    let needs_reason = names.iter().filter_map(|name| Accept::of_rule(name)).any(Accept::is_policy_check);
    let reason = if needs_reason { " --reason TEXT" } else { "" };
    format!("if that is intended, add `--accept {}{reason}`", names.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_has_only_the_options_of_its_command_and_quotes_each_id() {
        use Remedy::{Again, Correct, Over, Queue, RemovePins};
        let ids = &["gate/a", "gate/b c;"][..];
        for (command, remedies, names, expected) in [
            (Command::Rollback, &[Over][..], ids, "to undo it, add: --over gate/a --over 'gate/b c;'"),
            (
                Command::List,
                &[Correct, Over],
                &["list/a"],
                "copy the change into the file; to undo it, add: --over list/a",
            ),
            (Command::Publish, &[Queue], &[], ""),
            (Command::Edit, &[Queue], &[], "add --queue to ask for an approval"),
            (Command::Edit, &[Again], &[], ""),
            (
                Command::Apply,
                &[RemovePins],
                ids,
                "a policy-only token cannot undo it, so ask a colleague to run `meridian pin remove shop/live gate/a \
                 'gate/b c;' --reason TEXT`",
            ),
        ] {
            let mut objection = Objection::default();
            objection.remedies = remedies.iter().map(|remedy| i32::from(*remedy)).collect();
            objection.names = names.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!(hint(&objection, command, "shop/live"), expected, "{command:?} {remedies:?}");
        }
    }
}
