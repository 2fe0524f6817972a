//! Arranges the help: the daily commands on one screen, all commands in groups, connection options in one
//! place, and examples that are never wrapped.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::{self, Write as _};

use clap::builder::StyledStr;
use clap::{Arg, Command};

/// The commands that `-h` lists. They must fit on one screen.
#[rustfmt::skip]
const DAILY: &[&str] = &[
    "dev", "publish", "flag", "get", "history", "rollback", "rollout", "env", "key", "agent", "status", "doctor",
];

/// Ends the text of `-h`, in place of the options.
const FURTHER_HELP: &str = "\
Commands find the cluster through MERIDIAN_ENDPOINTS and MERIDIAN_TOKEN.

  meridian help first-flag   A ten-minute tutorial
  meridian help topics       The manual: tutorials, tasks and runbooks
  meridian COMMAND --help    One command, with examples
  meridian --help            All commands and options";

/// Every visible command is in one group.
#[rustfmt::skip]
const GROUPS: &[(&str, &[&str])] = &[
    ("Start here", &["dev", "publish", "flag", "status", "get", "rollback"]),
    ("Versions", &["history", "diff", "segment", "schema", "rollout", "pin", "queue", "list", "outcome"]),
    ("Configs in git or at a vendor", &["plan", "apply", "drift", "mirror"]),
    ("Serving applications", &["watch", "follow", "agent", "bundle", "events"]),
    ("Projects and access", &["project", "env", "key", "operator", "whoami", "expired", "limit", "audit"]),
    ("Signing in", &["login", "logout", "context", "issuer"]),
    ("Running nodes", &["init", "serve", "edge", "check-config", "health", "cert", "token"]),
    ("Changing the cluster", &["member", "leader", "placement", "drain", "undrain", "upgrade", "journal"]),
    ("Checking the cluster", &["doctor", "slo", "drill", "bench"]),
    ("Backup and recovery", &["backup", "restore", "recover", "reconcile"]),
    ("Shell", &["completions"]),
];

/// The commands that do not use the connection options, together with their subcommands.
#[rustfmt::skip]
const LOCAL: &[&str] = &[
    "serve", "edge", "check-config", "token", "cert", "dev", "bundle", "restore", "recover", "completions",
    "backup verify", "man", "interface", "version",
];

/// The command whose subject is the connection options, so its help lists them.
const SAVES_CONNECTION: [&str; 2] = ["context", "set"];

/// Ends the help of a command that connects to a cluster.
const CONNECTION_HINT: &str =
    "Connection options such as --endpoints and --token are listed in `meridian --help`.";

/// The place of an option that follows a command's own, because clap gives `--help` 999.
const BEFORE_HELP: usize = 998;

/// Stands for a space in an example while clap wraps the text, because clap breaks lines at every real space.
const UNBREAKABLE: char = '\u{a0}';

/// How much the help of the program itself shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    /// With `-h`, and without a command.
    Daily,
    /// `meridian --help` and `meridian help`.
    All,
}

impl Depth {
    pub(super) fn asked_by(words: &[OsString]) -> Self {
        let asks_for_all = words.iter().skip(1).any(|word| word == "--help" || word == "help");
        if asks_for_all { Self::All } else { Self::Daily }
    }
}

/// Whether the command with these names, such as `backup` and `verify`, connects to no cluster.
pub(super) fn is_local(path: &[&str]) -> bool {
    (1..=path.len()).any(|length| LOCAL.contains(&path[..length].join(" ").as_str()))
}

/// Every option that all commands take says how to reach a cluster, except for the output format.
pub(super) fn is_connection_option(argument: &Arg) -> bool {
    argument.is_global_set() && argument.get_id() != "output"
}

/// The program as [`print`] shows it.
pub(super) fn for_terminal(program: Command, depth: Depth) -> Command {
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    let header = *program.get_styles().get_header();
    let groups: &[(&str, &[&str])] = match depth {
        Depth::Daily => &[("Daily commands", DAILY)],
        Depth::All => GROUPS,
    };
    for (title, names) in groups {
        let _ = writeln!(template, "{header}{title}:{header:#}\n{}", listed(&program, names).ansi());
    }
    let _ = match depth {
        Depth::Daily => write!(template, "{FURTHER_HELP}"),
        Depth::All => write!(template, "{header}Options:{header:#}\n{{options}}{{after-help}}"),
    };
    protect_examples(hide_unused_options(program)).help_template(template)
}

/// Prints the help that parsing with [`for_terminal`] has produced.
pub(super) fn print(help: &clap::Error) {
    let text = styled_text(help);
    // A closed pipe has read enough. The streams drop the colours unless they are terminals.
    let _: io::Result<()> = if help.use_stderr() {
        anstream::stderr().write_all(text.as_bytes())
    } else {
        anstream::stdout().write_all(text.as_bytes())
    };
}

fn styled_text(help: &clap::Error) -> String {
    help.render().ansi().to_string().replace(UNBREAKABLE, " ")
}

/// Hides the connection options of subcommands. Those that connect to a cluster say where the options are listed.
pub(crate) fn hide_unused_options(program: Command) -> Command {
    fn below(command: Command, path: &[&str], globals: &[Arg]) -> Command {
        command.mut_subcommands(|command| {
            let name = command.get_name().to_owned();
            let path = [path, &[name.as_str()]].concat();
            let is_unused = is_local(&path) || command.is_subcommand_required_set();
            let is_own = |global: &&Arg| command.get_arguments().any(|own| own.get_id() == global.get_id());
            let is_hidden = path != SAVES_CONNECTION;
            // A command keeps its own copy of a global option.
            let copies = globals.iter().filter(|global| !is_own(global)).cloned().map(|global| {
                if !is_hidden {
                    global
                } else if is_connection_option(&global) {
                    global.hide(true)
                } else {
                    global.help_heading(None).display_order(BEFORE_HELP)
                }
            });
            let copies: Vec<_> = copies.collect();
            let mut command = command.args(copies);
            if is_hidden && !is_unused {
                let own = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
                command = command.after_help(own + CONNECTION_HINT);
            }
            below(command, &path, globals)
        })
    }
    let globals: Vec<_> =
        program.get_arguments().filter(|argument| argument.is_global_set()).cloned().collect();
    below(program, &[], &globals)
}

/// The names and summaries of these commands, in this order.
fn listed(program: &Command, names: &[&str]) -> StyledStr {
    let commands = names.iter().filter_map(|name| program.find_subcommand(name)).enumerate();
    let commands = commands.map(|(place, command)| command.clone().display_order(place));
    Command::new("group")
        .disable_help_subcommand(true)
        .subcommands(commands)
        .help_template("{subcommands}")
        .render_help()
}

/// The examples are the indented lines at the end of a command's help.
fn protect_examples(command: Command) -> Command {
    let command = command.mut_subcommands(protect_examples);
    let Some(text) = command.get_after_help().map(ToString::to_string) else { return command };
    let protect = |line: &str| {
        if line.starts_with(' ') { line.replace(' ', &UNBREAKABLE.to_string()) } else { line.to_owned() }
    };
    command.after_help(text.split_inclusive('\n').map(protect).collect::<String>())
}

#[cfg(test)]
mod tests;
