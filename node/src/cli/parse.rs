//! Parses the command line and the variables.
//!
//! An empty variable counts as unset, a list may have stray commas, and a command that connects to no cluster
//! ignores the variables for connecting.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{self, ExitCode};

use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _};
use meridian_ctl::exit::{OK, USAGE};

use super::{Cli, help, tips};

/// Prints the help, the version or a usage error itself, and then returns the exit code as the error.
pub(crate) fn parse() -> Result<Cli, ExitCode> {
    let definition = Cli::command();
    restart_with_tidy_variables(&definition);
    let mut words: Vec<_> = env::args_os().collect();
    let names = tidy_words(&definition, &mut words);
    let path: Vec<_> = names.iter().map(String::as_str).collect();
    let is_local = help::is_local(&path);
    let is_ignored = |argument: &Arg| {
        let is_empty = argument.get_env().and_then(env::var_os).is_some_and(|value| value.is_empty());
        is_empty || is_local && help::is_connection_option(argument)
    };
    let mut program = without_variables(definition, &is_ignored);
    let matches = program.try_get_matches_from_mut(&words);
    let parsed =
        matches.and_then(|it| Cli::from_arg_matches(&it).map_err(|error| error.format(&mut program)));
    parsed.map_err(|mut error| {
        if matches!(
            error.kind(),
            ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        ) {
            let depth = help::Depth::asked_by(&words);
            let program = help::for_terminal(without_variables(Cli::command(), &is_ignored), depth);
            help::print(program.try_get_matches_from(&words).as_ref().err().unwrap_or(&error));
        } else {
            tips::add(&mut error, &program, &path);
            // If the stream is closed, only the exit code reports the error.
            let _ = error.print();
        }
        if error.use_stderr() { USAGE } else { OK }.into()
    })
}

fn without_variables(command: Command, is_ignored: &dyn Fn(&Arg) -> bool) -> Command {
    command
        .mut_args(|argument| if is_ignored(&argument) { argument.env(None) } else { argument })
        .mut_subcommands(|command| without_variables(command, is_ignored))
}

/// Replaces this process if a variable with a list has stray commas, because clap reads variables by itself and only
/// unsafe code can change them. If that fails, clap reports the comma.
fn restart_with_tidy_variables(program: &Command) {
    let untidy = program.get_arguments().filter_map(|argument| {
        let name = argument.get_env()?;
        Some((name, tidy_list(argument, &env::var(name).ok()?)?))
    });
    let variables: Vec<_> = untidy.collect();
    if !variables.is_empty()
        && let Ok(own) = env::current_exe()
    {
        let mut words = env::args_os();
        let _ = process::Command::new(own)
            .arg0(words.next().unwrap_or_default())
            .args(words)
            .envs(variables)
            .exec();
    }
}

/// Tidies the lists among the words, and returns the names of the command, such as `member` and `add`.
fn tidy_words(program: &Command, words: &mut [OsString]) -> Vec<String> {
    let mut command = program;
    let mut path = Vec::new();
    let mut awaits_value: Option<&Arg> = None;
    let mut positionals = program.get_positionals();
    for word in words.iter_mut().skip(1).take_while(|word| *word != "--") {
        let text = word.to_string_lossy().into_owned();
        let (flag, value, argument) = if text.starts_with('-') && text != "-" {
            let (name, value) =
                text.split_once('=').map_or((&*text, None), |(name, value)| (name, Some(value)));
            let option = command.get_arguments().chain(program.get_arguments()).find(|it| is_named(it, name));
            awaits_value = option.filter(|option| value.is_none() && option.get_action().takes_values());
            (format!("{name}="), value.unwrap_or_default(), option)
        } else if let Some(option) = awaits_value.take() {
            (String::new(), &*text, Some(option))
        } else if let Some(subcommand) = command.find_subcommand(&text) {
            command = subcommand;
            path.push(command.get_name().to_owned());
            positionals = command.get_positionals();
            continue;
        } else {
            (String::new(), &*text, positionals.next().or(command.get_positionals().last()))
        };
        if let Some(list) = argument.and_then(|argument| tidy_list(argument, value)) {
            *word = (flag + &list).into();
        }
    }
    path
}

fn is_named(option: &Arg, name: &str) -> bool {
    let mut longs = option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
    longs.any(|long| name.strip_prefix("--") == Some(long))
        || option.get_short().is_some_and(|short| name == format!("-{short}"))
}

/// The list without empty items and without spaces around items. `None` if that changes nothing.
///
/// A list without items stays as it is, and is refused. Otherwise `--project "$A,$B"` with unset variables would ask
/// for a token of the whole cluster.
fn tidy_list(argument: &Arg, list: &str) -> Option<String> {
    let delimiter = argument.get_value_delimiter()?;
    let items = list.split(delimiter).map(str::trim).filter(|item| !item.is_empty());
    Some(items.collect::<Vec<_>>().join(&delimiter.to_string()))
        .filter(|tidy| !tidy.is_empty() && tidy != list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stray_commas_go_only_from_lists() {
        let program = Cli::command();
        for (line, expected, expected_path) in [
            ("--endpoints ,a:1,,b:2, status", "--endpoints a:1,b:2 status", "status"),
            ("-o json member list --endpoints=a:1,", "-o json member list --endpoints=a:1", "member list"),
            ("placement set --force a,,b,", "placement set --force a,b", "placement set"),
            ("--token init whoami", "--token init whoami", "whoami"),
            ("operator create a, --project ,", "operator create a, --project ,", "operator create"),
            (
                "publish a/b c, -m d,, --wait --accept format,",
                "publish a/b c, -m d,, --wait --accept format",
                "publish",
            ),
            ("object list a/b -- --endpoints=a,", "object list a/b -- --endpoints=a,", "flag list"),
        ] {
            let words =
                |line: &str| format!("meridian {line}").split(' ').map(OsString::from).collect::<Vec<_>>();
            let mut tidied = words(line);
            assert_eq!(tidy_words(&program, &mut tidied).join(" "), expected_path, "{line}");
            assert_eq!(tidied, words(expected));
        }
    }
}
