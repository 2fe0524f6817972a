//! Lists the commands and dispatches them.

use std::pin::Pin;
use std::process::ExitCode;

use clap::Subcommand;

use crate::commands::drain::Goal;
use crate::commands::{
    drain, drill, events, get, gitops, history, journal, keys, members, operators, outcome, placement,
    projects, publish, quota, slo, status,
};
use crate::exit::examples;
use crate::global::Global;
use crate::names::EnvironmentName;
use crate::output::{End, Output};

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Make and list projects
    #[command(subcommand)]
    Project(projects::ProjectCommand),

    /// Make environments
    #[command(subcommand)]
    Env(projects::EnvCommand),

    /// Make, list, rotate and revoke the keys with which SDKs read an environment
    #[command(subcommand)]
    Key(keys::KeyCommand),

    /// Make, list, rotate and revoke the tokens of operators, each with a role
    #[command(subcommand)]
    Operator(operators::OperatorCommand),

    /// Show whose token this is, and what it may do
    #[command(name = "whoami", after_help = examples!("meridian whoami"))]
    WhoAmI,

    /// Say how much a project or a key may ask for
    #[command(subcommand, visible_alias = "quota")]
    Limit(quota::QuotaCommand),

    /// Publish a document as the next version of an environment
    #[command(after_help = examples!(
        "meridian publish shop/production specs.json --format statsig --expect-version 41",
        "jq '.limit = 5' limits.json | meridian publish shop/staging - --format json --validate-only"
    ))]
    Publish(publish::Publish),

    /// Print the document that an environment serves, byte for byte
    ///
    /// Whatever the node that answers holds, unless you ask for proof. What it rests on is in the JSON form; if the
    /// node may have missed something, stderr says so.
    #[command(after_help = examples!(
        "meridian get shop/production | jq .feature_gates",
        "meridian get shop/production --version 41 > before.json",
        "meridian get shop/production --at-least-version 42 --max-staleness 5s"
    ))]
    Get(get::Get),

    /// Follow an environment: a line for each version, as it is served; with json, the document too
    #[command(after_help = examples!(
        "meridian watch shop/production",
        "meridian watch shop/production --max-staleness 30s",
        "meridian watch shop/production --output json | while read -r line; do reload \"$line\"; done"
    ))]
    Watch(get::Watch),

    /// List the versions of an environment, newest first
    #[command(after_help = examples!("meridian history shop/production --limit 5"))]
    History {
        /// Which environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// At most so many
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
    },

    /// Show what changed between two versions, as a unified diff of the formatted documents
    #[command(after_help = examples!("meridian diff shop/production 41 42"))]
    Diff {
        /// Which environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The version before
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        from: u64,
        /// The version after
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        to: u64,
    },

    /// Publish the document of an old version again, as a new version
    #[command(after_help = examples!(
        "meridian rollback shop/production",
        "meridian rollback shop/production --to 41 --message 'checkout broke'"
    ))]
    Rollback(publish::Rollback),

    /// Show what a directory of configs would change, and for whom
    ///
    /// Changes nothing; the role `reader` is enough. Documents are checked as a publish would. Exit codes of its own: 0 the
    /// cluster is as the directory says, 2 it is not (or the command line is wrong, which prints no plan).
    #[command(after_help = examples!(
        "meridian plan configs",
        "meridian plan configs --message 'checkout on' --output json > plan.json"
    ))]
    Plan(gitops::PlanArgs),

    /// Publish what a directory of configs has changed, or what was planned
    ///
    /// One environment after the other, and each only on top of the version that the plan was made for. If one of them has
    /// moved since, nothing is published at all. Doing it again is safe.
    #[command(after_help = examples!("meridian apply --plan plan.json", "meridian apply configs --message 'checkout on'"))]
    Apply(gitops::Apply),

    /// Show what was published without the directory of configs, and by whom
    ///
    /// Run it on what was applied last. Exit codes of its own: 0 nothing, 2 something.
    #[command(after_help = examples!("meridian drift configs"))]
    Drift(gitops::Configs),

    /// Ask what became of a change whose outcome stayed unknown
    ///
    /// Exit codes of its own: 0 it was done, 1 it was not and never will be, 8 nobody has decided it yet.
    #[command(after_help = examples!(
        "meridian outcome 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66",
        "meridian outcome 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66 --settle"
    ))]
    Outcome(outcome::OutcomeArgs),

    /// Show every node: problems first, then who leads, who serves, how far each is and how fresh
    ///
    /// Any node answers, from what it sees: endpoints that do not answer are passed over.
    #[command(after_help = examples!(
        "meridian status",
        "meridian status --check || page-on-call",
        "meridian status --wait healthy --timeout 2m",
        "meridian status --output json | jq '.nodes[] | select(.healthy | not)'"
    ))]
    Status(status::StatusArgs),

    /// Show how well readers and operators are served, against what they were promised
    ///
    /// By region: how much was good in 30 days, what is left of the errors that they may have, and how many times faster than
    /// allowed errors come. With json, the busiest projects too.
    #[command(after_help = examples!("meridian slo", "meridian slo --projects", "meridian slo rules > meridian.rules.yml"))]
    Slo(slo::Slo),

    /// List the members, let nodes in, give and take votes, take nodes out
    #[command(subcommand)]
    Member(members::MemberCommand),

    /// Show who leads, or let another voter lead
    #[command(subcommand)]
    Leader(placement::LeaderCommand),

    /// Say in which regions the leader should be, and whether lost voters are replaced
    #[command(subcommand)]
    Placement(placement::PlacementCommand),

    /// Take nodes out of service, so that they can be stopped and no reader notices
    ///
    /// A drained node does not lead, says that it is not ready, and ends its streams one by one with UNAVAILABLE, so that
    /// clients go elsewhere. It keeps its vote, and stays drained over restarts until `undrain`. This command ends when
    /// every node named is drained: then it is safe to stop.
    #[command(after_help = examples!(
        "meridian drain 2",
        "meridian drain --region us-east --timeout 5m"
    ))]
    Drain {
        #[command(flatten)]
        change: drain::DrainArgs,
        /// Do it although nobody would be left to serve
        #[arg(long)]
        force: bool,
    },

    /// Put drained nodes back into service; ends when they serve
    #[command(after_help = examples!("meridian undrain 2", "meridian undrain --region us-east"))]
    Undrain(drain::DrainArgs),

    /// Make a fault on the live cluster, a harmless one, and see whether anybody notices
    ///
    /// Applications read in every region meanwhile, and the fault is undone at the end, when they fail, after Ctrl-C, and by
    /// the nodes themselves when this command is gone. Refused when the cluster could not bear it, or when readers have had
    /// more failures lately than they were promised. Ends with 1 if somebody would have noticed.
    #[command(subcommand)]
    Drill(drill::DrillCommand),

    /// Show what happens in a project: changes, clients, and the events that SDKs send
    #[command(subcommand)]
    Events(events::EventsCommand),

    /// List what was changed about the cluster itself, newest first: members, placement, drains, repairs
    #[command(after_help = examples!("meridian journal --limit 20"))]
    Journal {
        /// At most so many
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
    },
}

/// Runs a command to its end, printing results to stdout and problems to stderr. Needs a tokio runtime with time and
/// I/O. The answer is one of [`crate::exit`].
pub fn run(global: Global, command: Command) -> Pin<Box<dyn Future<Output = ExitCode> + Send>> {
    let output = Output::new(global.output);
    Box::pin(async move { output.finish(dispatch(global, command, output).await) })
}

async fn dispatch(global: Global, command: Command, output: Output) -> Result<(), End> {
    let client = &global.client()?;
    match command {
        Command::Project(command) => projects::project(client, command, output).await,
        Command::Env(command) => projects::environment(client, command, output).await,
        Command::Key(command) => keys::run(client, command, output).await,
        Command::Operator(command) => operators::run(client, command, output).await,
        Command::WhoAmI => output.show(&operators::identity(client.who_am_i().await?)),
        Command::Limit(command) => quota::run(client, command, output).await,
        Command::Publish(args) => publish::publish(&global, args, output).await,
        Command::Get(args) => get::get(client, args, output).await,
        Command::Watch(args) => get::watch(client, args, global.deadline, output).await,
        Command::History { environment, limit } => {
            output.show(&history::listed(history::releases(client, &environment, limit).await?))
        }
        Command::Diff { environment, from, to } => {
            history::diff(client, &environment, from, to, output).await
        }
        Command::Rollback(args) => publish::rollback(client, args, output).await,
        Command::Plan(args) => gitops::plan(client, args, output).await,
        Command::Apply(args) => gitops::apply(client, args, output).await,
        Command::Drift(args) => gitops::drift(client, args, output).await,
        Command::Outcome(args) => outcome::run(client, args, output).await,
        Command::Status(args) => status::run(client, args, output).await,
        Command::Slo(args) => slo::run(client, args, output).await,
        Command::Member(command) => members::run(client, command, output).await,
        Command::Leader(command) => placement::leader(client, command, output).await,
        Command::Placement(command) => placement::placement(client, command, output).await,
        Command::Drain { change, force } => drain::run(client, change, Goal::Drained, force, output).await,
        Command::Undrain(change) => drain::run(client, change, Goal::Serving, false, output).await,
        Command::Drill(command) => drill::run(&global, client, command, output).await,
        Command::Events(command) => events::run(client, command, output).await,
        Command::Journal { limit } => output.show(&journal::listed(client.events(limit).await?)),
    }
}

#[cfg(test)]
mod tests {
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
        let words = std::iter::once("meridian").chain(line.split(' '));
        Cli::try_parse_from(words).map_err(|error| error.to_string())
    }

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
        let about = Cli::command().get_about().map(ToString::to_string);
        assert_eq!(
            about.as_deref(),
            Some("Replicates configs"),
            "our docs must not replace those of the binary"
        );
    }

    #[test]
    fn each_command_teaches_by_an_example_that_parses() {
        fn visit(command: &clap::Command, taught: &mut usize) {
            for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
                if sub.has_subcommands() {
                    visit(sub, taught);
                    continue;
                }
                let help = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
                assert!(help.contains("Exit codes: 0 done"), "{}: {help}", sub.get_name());
                let example = help.lines().nth(1).unwrap_or_default();
                let line = example.split_once("meridian ").map_or("", |(_, line)| line);
                let line = line.split([')', '|', '>', '<']).next().unwrap_or_default().trim();
                assert!(parse(line).is_ok(), "{line:?}: {:?}", parse(line));
                *taught += 1;
            }
        }
        let mut taught = 0;
        visit(&Cli::command(), &mut taught);
        assert_eq!(taught, 45);
    }

    #[test]
    fn defaults_are_those_of_the_manual() {
        let cli = parse("get shop/live").unwrap();
        assert_eq!(cli.global.output, OutputFormat::Text);
        assert_eq!(cli.global.deadline, Duration::from_secs(10));
        let Command::Get(get) = cli.command else { panic!("{:?}", cli.command) };
        assert_eq!((get.environment.to_string().as_str(), get.version), ("shop/live", None));
        assert_eq!(get.proof.demand(), None);
    }

    #[test]
    fn what_must_be_proved_goes_into_the_demand() {
        let cli = parse("get shop/live --max-staleness 5s --at-least-version 7 --linearizable").unwrap();
        let Command::Get(get) = cli.command else { panic!("{:?}", cli.command) };
        let demand = get.proof.demand().unwrap();
        assert_eq!(
            (demand.max_staleness_ms, demand.at_least_version, demand.linearizable),
            (Some(5_000), 7, true)
        );
    }

    #[test]
    fn credentials_are_made_for_a_while() {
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
        let cli =
            parse("status --endpoints a:1,https://b:2 --token t --output json --deadline 500ms").unwrap();
        let endpoints: Vec<_> = cli.global.endpoints.iter().map(ToString::to_string).collect();
        assert_eq!(endpoints, ["a:1", "https://b:2"]);
        assert_eq!(cli.global.output, OutputFormat::Json);
        assert_eq!(cli.global.deadline, Duration::from_millis(500));
        assert!(!format!("{cli:?}").contains("\"t\""), "the token is shown: {cli:?}");
    }

    #[test]
    fn wrong_lines_are_refused_with_the_way_out() {
        for (line, told) in [
            ("get shop", "write PROJECT/ENV"),
            ("get shop/live --version 0", "0 is not in 1.."),
            ("publish shop/live f.json", "--format"),
            ("publish shop/live f.json --format yaml", "[possible values: json, statsig, flagd]"),
            ("publish shop/live f.json --format json --expect-version -1", "unexpected argument"),
            ("publish shop/live f.json --format json --accept all", "[possible values: format]"),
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
            ("operator create alice --role admin --project a/b", "spaces, slashes"),
            ("limit set --rate 1 --burst 1", "<PROJECT|--key <ID>>"),
            ("limit set shop --key 9f86d081884c7d65 --rate 1 --burst 1", "cannot be used with"),
            ("limit set shop --rate 1", "--burst"),
            ("limit set shop --rate -5 --burst 1", "0.001 to 1000000"),
            ("limit set shop --rate 0 --burst 1", "0.001 to 1000000"),
            ("limit set shop --rate NaN --burst 1", "0.001 to 1000000"),
            ("limit set shop --rate 1e300 --burst 1", "0.001 to 1000000"),
            ("limit set shop --rate 1 --burst 0", "1..=1000000"),
            ("limit set shop --rate 1 --burst -1", "1..=1000000"),
            ("limit clear", "<PROJECT|--key <ID>>"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(told), "{line}: {error}");
        }
    }

    #[test]
    fn a_huge_argument_is_not_quoted_whole() {
        let huge = "x".repeat(10 << 20);
        for line in
            [format!("get shop/{huge}"), format!("key revoke {huge}"), format!("status --endpoints {huge}")]
        {
            let error = parse(&line).unwrap_err();
            assert!(error.len() < 500, "{} bytes", error.len());
        }
    }
}
