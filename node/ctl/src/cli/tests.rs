#![allow(clippy::unwrap_used)]
use std::time::Duration;

use clap::{CommandFactory as _, Parser};

use super::*;
use crate::view::OutputFormat;

/// Replicates configs.
#[derive(Debug, Parser)]
#[command(name = "meridian")]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

fn parse(line: &str) -> Result<Cli, String> {
    let mut is_quoted = false;
    let words = line.split(|character| {
        is_quoted ^= character == '\'';
        character == ' ' && !is_quoted
    });
    let words = std::iter::once("meridian").chain(words);
    Cli::try_parse_from(words).map_err(|error| error.to_string())
}

#[test]
fn cli_definition_is_valid() {
    Cli::command().debug_assert();
    let about = Cli::command().get_about().map(ToString::to_string);
    assert_eq!(about.as_deref(), Some("Replicates configs"), "our docs must not replace those of the binary");
}

#[test]
fn help_of_each_command_lists_exit_codes() {
    fn visit(command: &clap::Command, taught: &mut usize) {
        for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
            if sub.has_subcommands() {
                visit(sub, taught);
                continue;
            }
            let help = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Exit codes: 0 done"), "{}: {help}", sub.get_name());
            *taught += 1;
        }
    }
    let mut taught = 0;
    visit(&Cli::command(), &mut taught);
    assert!(taught > 50, "{taught}");
}

#[test]
fn second_names_of_commands_work_but_are_not_shown() {
    fn all_help(command: &mut clap::Command) -> String {
        command.render_long_help().to_string()
            + &command.get_subcommands_mut().map(all_help).collect::<String>()
    }
    assert!(matches!(parse("object list shop/live").unwrap().command, Command::Object(_)));
    assert!(matches!(parse("quota show").unwrap().command, Command::Limit(_)));
    let help = all_help(&mut Cli::command());
    for shown in ["meridian object", "meridian quota", "alias: object", "alias: quota"] {
        assert!(!help.contains(shown), "{shown}");
    }
}

#[test]
fn flags_have_documented_defaults() {
    let cli = parse("get shop/live").unwrap();
    assert_eq!(cli.global.output, OutputFormat::Text);
    assert_eq!(cli.global.deadline, Duration::from_secs(10));
    let Command::Get(get) = cli.command else { panic!("{:?}", cli.command) };
    assert_eq!((get.environment.to_string().as_str(), get.version), ("shop/live", None));
    assert_eq!(get.consistency.demand(), None);
}

#[test]
fn consistency_flags_reach_request() {
    let cli = parse("get shop/live --max-staleness 5s --at-least-version 7 --linearizable").unwrap();
    let Command::Get(get) = cli.command else { panic!("{:?}", cli.command) };
    let demand = get.consistency.demand().unwrap();
    assert_eq!(
        (demand.max_staleness_ms, demand.at_least_version, demand.linearizable),
        (Some(5_000), 7, true)
    );
}

#[test]
fn rotate_parses_expiry_and_overlap() {
    let day = Duration::from_secs(86_400);
    for (line, expires, overlap) in [
        ("key rotate 9f86d081884c7d65", None, day),
        ("key rotate 9f86d081884c7d65 --expires 10w --overlap 36h", Some(70 * day), day + day / 2),
        ("operator rotate", None, day / 24),
        ("operator rotate 9f86d081884c7d65 --expires 90d", Some(90 * day), day / 24),
    ] {
        let found = match parse(line).unwrap().command {
            Command::Key(keys::KeyCommand::Rotate { overlap, validity, .. })
            | Command::Operator(operators::OperatorCommand::Rotate { overlap, validity, .. }) => {
                (validity.expires, overlap)
            }
            command => panic!("{command:?}"),
        };
        assert_eq!(found, (expires, overlap), "{line}");
    }
}

#[test]
fn globals_may_follow_the_command() {
    let cli = parse("status --endpoints a:1,https://b:2 --token t --output json --deadline 500ms").unwrap();
    let endpoints: Vec<_> = cli.global.endpoints.iter().map(ToString::to_string).collect();
    assert_eq!(endpoints, ["a:1", "https://b:2"]);
    assert_eq!(cli.global.output, OutputFormat::Json);
    assert_eq!(cli.global.deadline, Duration::from_millis(500));
    assert!(!format!("{cli:?}").contains("\"t\""), "the token is shown: {cli:?}");
}

#[test]
fn invalid_arguments_give_advice() {
    for (line, expected) in [
        ("get shop", "write PROJECT/ENV"),
        ("get shop/live --version 0", "0 is not in 1.."),
        ("publish shop/live f.json --format yaml", "[possible values: json, statsig, flagd, unleash, text]"),
        ("publish shop/live f.json --format json --expect-version -1", "unexpected argument"),
        ("publish shop/live f.json --format json --accept all", "[possible values: format, emptied"),
        ("publish shop/live f.json --format json --request-id 7", "--request-id"),
        ("status --endpoints nonsense", "write host:port"),
        ("status --deadline 0", "10s, 500ms, 2m"),
        ("status --deadline 61m", "10s, 500ms, 2m"),
        ("status --deadline 99999999999999999999m", "10s, 500ms, 2m"),
        ("history shop/live --limit 0", "0 is not in 1..=100000"),
        ("get shop/live --version 1 --linearizable", "cannot be used with"),
        ("get shop/live --max-staleness soon", "5s, 500ms, 2m, 1h"),
        ("member promote", "<NODE>"),
        ("member remove 0", "0 is not in 1.."),
        ("member add 10.1.0.9", "host:port of its peer listener"),
        ("member add http://a:1", "host:port of its peer listener"),
        ("placement set", "--anywhere"),
        ("placement set a --anywhere", "cannot be used with"),
        ("placement set --repair-after 5m --no-repair", "cannot be used with"),
        ("placement set --expect-version 3", "--anywhere"),
        ("placement set a/b", "spaces, slashes"),
        ("drain", "<NODE>"),
        ("drain 1 --region a", "cannot be used with"),
        ("drain 1 --no-wait --timeout 1m", "cannot be used with"),
        ("undrain 1 --force", "unexpected argument"),
        ("status --timeout 1m", "--wait"),
        ("drill region-drain", "<REGION>"),
        ("drill region-drain a --for 6m", "at most five minutes"),
        ("drill peer-cut a", "invalid"),
        ("drill leader-transfer --publish shop", "write PROJECT/ENV"),
        ("outcome 7", "REQUEST_ID"),
        ("key create shop/live --expires 0d", "90d, 10w, 24h, 30m"),
        ("key create shop/live --expires -1d", "unexpected argument"),
        ("key create shop/live --expires 90", "90d, 10w, 24h, 30m"),
        ("key create shop/live --expires 9999999999999999w", "90d, 10w, 24h, 30m"),
        ("key create shop/live --expires 11y", "90d, 10w, 24h, 30m"),
        ("key rotate 9f86d081884c7d65 --overlap 91d", "at most 90 days"),
        ("key rotate 9f86d081884c7d65 --overlap 0s", "at most 90 days"),
        ("key rotate 9f86d081884c7d65 --request-id 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66", "--import"),
        ("operator create alice", "--role"),
        ("operator create alice --role owner", "[possible values: reader, publisher, admin, edge]"),
        ("operator create alice --role admin --project a/b/c", "spaces, slashes"),
        ("limit set --rate 1 --burst 1", "<PROJECT|--key <ID>>"),
        ("limit set shop --key 9f86d081884c7d65 --rate 1 --burst 1", "cannot be used with"),
        ("limit set shop --rate 1", "--burst"),
        ("limit set shop --rate -5 --burst 1", "0.001 to 1000000"),
        ("limit set shop --rate 0 --burst 1", "0.001 to 1000000"),
        ("limit set shop --rate NaN --burst 1", "0.001 to 1000000"),
        ("limit set shop --rate 1e300 --burst 1", "0.001 to 1000000"),
        ("limit set shop --rate 1 --burst 0", "1..=1000000"),
        ("limit set shop --rate 1 --burst -1", "1..=1000000"),
        ("flag disable shop/live a --queue --now --reason why", "cannot be used with"),
        ("pin remove shop/live a", "--reason"),
        ("pin remove shop/live --reason why", "<ID>"),
        ("pin remove shop/live a --all --reason why", "cannot be used with"),
        ("queue remove shop/live", "<ID>"),
        ("limit clear", "<PROJECT|--key <ID>>"),
    ] {
        let error = parse(line).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn huge_argument_gives_short_error() {
    let huge = "x".repeat(10 << 20);
    for line in
        [format!("get shop/{huge}"), format!("key revoke {huge}"), format!("status --endpoints {huge}")]
    {
        let error = parse(&line).unwrap_err();
        assert!(error.len() < 500, "{} bytes", error.len());
    }
}
