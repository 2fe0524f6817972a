//! Adds the way out to the usage errors that operators make most.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use meridian_ctl::shell_word;

/// `path` has the names of the command that failed. `program` has parsed the line, because only then can it print
/// its arguments.
pub(super) fn add(error: &mut clap::Error, program: &Command, path: &[&str]) {
    let tip = match error.kind() {
        ErrorKind::MissingRequiredArgument => possible_values(error, program, path),
        _ => other_form(error, path),
    };
    if let Some(tip) = tip {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
}

fn possible_values(error: &clap::Error, program: &Command, path: &[&str]) -> Option<String> {
    let ContextValue::Strings(missing) = error.get(ContextKind::InvalidArg)? else { return None };
    let command = path.iter().try_fold(program, |command, name| command.find_subcommand(name))?;
    let mut arguments = command.get_arguments().filter(|argument| argument.get_action().takes_values());
    let argument =
        arguments.find(|it| !it.get_possible_values().is_empty() && missing.contains(&it.to_string()))?;
    let values = argument.get_possible_values();
    let names = values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name());
    Some(format!("{argument} is one of {}", names.collect::<Vec<_>>().join(", ")))
}

fn other_form(error: &clap::Error, path: &[&str]) -> Option<String> {
    let argument = error.get(ContextKind::InvalidArg)?.to_string();
    let value = error.get(ContextKind::InvalidValue).map(ToString::to_string).unwrap_or_default();
    let is_unknown = error.kind() == ErrorKind::UnknownArgument;
    let is_word = |text: &str| text.contains(char::is_alphabetic) && !text.starts_with('-');
    Some(match path {
        ["rollback"] | ["flag", "rollback"] | ["leader", "transfer"]
            if is_unknown && argument.parse::<u64>().is_ok() =>
        {
            format!("write `--to {argument}`")
        }
        ["serve" | "edge" | "restore" | "doctor"] if is_unknown && is_word(&argument) => {
            format!("for a configuration, write `--config {}`", shell_word(&argument))
        }
        ["flag", verb @ ("allow" | "deny")] if ["--segment", "--when"].contains(&&*argument) => {
            let value = if *verb == "deny" { " --value off" } else { "" };
            format!(
                "this command takes ids; write `meridian flag rule add PROJECT/ENV FLAG {argument} …{value}`"
            )
        }
        ["check-config"] if argument == "--config" => "write `meridian check-config FILE`".to_owned(),
        ["drain" | "undrain"] if argument.contains("NODE") && is_word(&value) => {
            format!("for a region, write `--region {}`", shell_word(&value))
        }
        ["diff"] if ["<FROM>", "<TO>"].contains(&&*argument) && is_word(&value) => {
            format!("to compare a file, run `meridian get PROJECT/ENV | diff - {}`", shell_word(&value))
        }
        _ => return None,
    })
}
