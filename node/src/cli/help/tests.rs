#![allow(clippy::unwrap_used)]
use std::path::Path;
use std::{fs, process};

use clap::{CommandFactory as _, Parser as _};

use super::*;
use crate::cli::Cli;

/// Records each call of `meridian`, and runs no other program.
const STAND_INS: &str = r#"set -eu; PATH=/nowhere
SDK_KEY=secret-1 KEY=secret-1 PUBLIC_KEY=ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a
command_not_found_handle() { :; }
meridian() { printf '%s\0' meridian "$@" $'\n' >> "$HOME/calls"; }
"#;

#[test]
fn every_command_is_in_one_group() {
    let program = Cli::command();
    let grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    let visible: Vec<_> =
        program.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name).collect();
    for name in &visible {
        let count = grouped.iter().filter(|grouped| *grouped == name).count();
        assert_eq!(
            count, 1,
            "`meridian --help` must list `{name}` once: put it into GROUPS in node/src/cli/help.rs, and also into \
                 LOCAL if it connects to no cluster"
        );
    }
    for name in grouped {
        assert!(visible.contains(&name), "GROUPS has `{name}`, which is not a visible command");
    }
}

#[test]
fn local_commands_exist() {
    let program = Cli::command();
    for path in LOCAL {
        let found = path.split(' ').try_fold(&program, |command, name| command.find_subcommand(name));
        assert!(found.is_some(), "LOCAL has `{path}`, which is not a command");
    }
}

#[test]
fn arranged_definition_is_consistent() {
    for_terminal(Cli::command(), Depth::All).debug_assert();
}

/// The visible commands that do something themselves.
fn leaves(command: &Command, path: &[String]) -> Vec<Vec<String>> {
    let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
    let below = visible.flat_map(|it| leaves(it, &[path, &[it.get_name().to_owned()]].concat()));
    below.chain((!command.is_subcommand_required_set()).then(|| path.to_vec())).collect()
}

/// Pastes the lines into a shell, and returns the arguments of each call of `meridian`.
fn paste(lines: &str) -> Vec<Vec<String>> {
    let home = tempfile::tempdir().unwrap();
    let words: Vec<_> = lines.split_whitespace().collect();
    for redirection in words.windows(2).filter(|pair| ["<", ">"].contains(&pair[0])) {
        assert!(!redirection[1].starts_with('/'), "an example must not write outside its directory: {lines}");
        let file = home.path().join(redirection[1].trim_start_matches("~/"));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
    }
    let mut shell = process::Command::new("bash");
    shell.arg("-c").arg(format!("{STAND_INS}{lines}")).env("HOME", home.path()).current_dir(home.path());
    let ran = shell.output().unwrap();
    assert!(ran.status.success() && ran.stderr.is_empty(), "{lines}: {ran:?}");
    let calls = fs::read_to_string(home.path().join("calls")).unwrap();
    calls.split_terminator("\0\n\0").map(|call| call.split('\0').map(str::to_owned).collect()).collect()
}

#[test]
fn examples_of_every_command_can_be_pasted_from_a_narrow_terminal() {
    let mut program = for_terminal(Cli::command().term_width(40), Depth::All);
    let paths = leaves(&Cli::command(), &["meridian".to_owned()]);
    assert!(paths.len() > 90, "{paths:?}");
    for path in paths {
        let help = program.try_get_matches_from_mut(path.iter().map(String::as_str).chain(["--help"]));
        let help = anstream::adapter::strip_str(&styled_text(&help.unwrap_err())).to_string();
        let path = path.join(" ");
        let (_, examples) = help.split_once("\nExample").unwrap_or_else(|| {
            panic!("`{path}` has no example: give it an `after_help` with `Example:` and indented lines")
        });
        let lines =
            examples.lines().skip(1).take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
        assert!(
            !lines.contains('…'),
            "an example of `{path}` has a gap: use a variable such as \"$SDK_KEY\""
        );
        for call in paste(&lines) {
            if let Err(error) = Cli::try_parse_from(&call) {
                panic!("an example of `{path}` is refused: {call:?}\n{error}");
            }
        }
    }
}

/// The texts in backticks that begin with `meridian `, in the source files below `path`.
fn named_commands(path: &Path) -> Vec<String> {
    if path.is_dir() {
        return fs::read_dir(path)
            .unwrap()
            .flat_map(|entry| named_commands(&entry.unwrap().path()))
            .collect();
    }
    if path.extension().is_none_or(|ending| ending != "rs" && ending != "tf") {
        return Vec::new();
    }
    let text = fs::read_to_string(path).unwrap();
    text.split("`meridian ").skip(1).filter_map(|rest| Some(rest.split_once('`')?.0.to_owned())).collect()
}

#[test]
fn messages_name_only_commands_and_options_that_exist() {
    let mut program = Cli::command();
    program.build();
    let sources = [
        "src",
        "api/src",
        "ctl/src",
        "client/src",
        "../replication/src",
        "../replication/model/src",
        "flags/src",
        "serve/src",
        "control/src",
        "control/page",
        "../terraform/modules",
    ];
    let named: Vec<_> = sources
        .iter()
        .flat_map(|it| named_commands(&Path::new(env!("CARGO_MANIFEST_DIR")).join(it)))
        .collect();
    assert!(named.len() > 100, "{named:?}");
    let mut wrong = Vec::new();
    for line in named.iter().filter(|line| !line.starts_with("help") && !line.starts_with("--")) {
        let mut command = &program;
        // A backslash or a comment's marker continues the line.
        for word in line.split_whitespace().filter(|word| !["\\", "///", "//!", "//"].contains(word)) {
            if word == "meridian" && line.contains("&& meridian ") {
                command = &program;
            } else if !word.chars().all(|c| c.is_ascii_lowercase() || c == '-') {
                // The rest cannot be checked if a placeholder stands for the command.
                if command.is_subcommand_required_set() {
                    break;
                }
            } else if let Some(long) = word.strip_prefix("--") {
                let has = |it: &Arg| {
                    it.get_long() == Some(long) || it.get_all_aliases().unwrap_or_default().contains(&long)
                };
                wrong.extend((!command.get_arguments().any(has)).then_some(line));
            } else if let Some(subcommand) = command.find_subcommand(word) {
                command = subcommand;
            } else if command.is_subcommand_required_set() {
                wrong.push(line);
            }
        }
    }
    assert!(wrong.is_empty(), "these texts name a command or an option that does not exist: {wrong:#?}");
}
