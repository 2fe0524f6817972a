//! Lists the commands and dispatches them.

use std::pin::Pin;
use std::process::ExitCode;

use clap::Subcommand;
use meridian_client::Client;

use crate::commands::drain::Goal;
use crate::commands::{
    contexts, drain, drill, events, expired, follow, get, gitops, history, id_lists, issuers, journal, keys,
    login, members, mirror, objects, operators, outcome, pins, placement, projects, publish, queue, quota,
    reconcile, rollout, schemas, slo, status, upgrade,
};
use crate::connection::Connection;
use crate::credential_files::Reloaded;
use crate::exit::examples;
use crate::global::Global;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Create, list and delete projects
    #[command(subcommand)]
    Project(projects::ProjectCommand),

    /// Create, list and delete environments
    #[command(subcommand)]
    Env(projects::EnvCommand),

    /// Create, list, rotate and revoke SDK keys
    #[command(subcommand)]
    Key(keys::KeyCommand),

    /// Create, list, rotate and revoke operator tokens
    #[command(subcommand)]
    Operator(operators::OperatorCommand),

    /// Trust identity providers and pipelines, so that people and jobs sign in without a stored token
    #[command(subcommand)]
    Issuer(issuers::IssuerCommand),

    /// Sign in at an issuer that the cluster trusts, and keep the short-lived token in a context
    ///
    /// A person confirms a code in any browser. The context is selected if no other one is.
    #[command(after_help = examples!(
        "meridian login prod --endpoints https://10.0.0.1:7400 --ca ca.pem",
        "meridian login",
        "meridian login ci --jwt --audience meridian-prod"
    ))]
    Login(login::Login),

    /// End the token of a sign-in, and remove it from its context
    #[command(after_help = examples!("meridian logout"))]
    Logout,

    /// List and reinstate expired keys and tokens
    #[command(subcommand)]
    Expired(expired::ExpiredCommand),

    /// Show the name and role of the current token
    #[command(name = "whoami", after_help = examples!("meridian whoami"))]
    WhoAmI,

    /// Keep the endpoints, CA and token of each cluster under a name
    #[command(subcommand)]
    Context(contexts::ContextCommand),

    /// Show and set the request quotas of projects and SDK keys
    #[command(subcommand, alias = "quota")]
    Limit(quota::QuotaCommand),

    /// Publish a document as the next version of an environment
    #[command(after_help = examples!(
        "meridian publish shop/production specs.json --format statsig --expect-version 41",
        "meridian publish shop/production specs.json --format statsig --wait clients:99%",
        "jq '.limit = 5' limits.json | meridian publish shop/staging - --format json --validate-only"
    ))]
    Publish(publish::Publish),

    /// Print the document that an environment serves, byte for byte
    ///
    /// By default the responding node returns the version that it holds. The JSON output includes its
    /// freshness. A note on stderr says if the node may be stale.
    #[command(after_help = examples!(
        "meridian get shop/production | jq .feature_gates",
        "meridian get shop/production --version 41 > before.json",
        "meridian get shop/production --at-least-version 42 --max-staleness 5s"
    ))]
    Get(get::Get),

    /// Stream an environment: print a line for each version, with the document in JSON output
    #[command(after_help = examples!(
        "meridian watch shop/production",
        "meridian watch shop/production --max-staleness 30s",
        "meridian watch shop/production --output json | while read -r line; do reload \"$line\"; done"
    ))]
    Watch(get::Watch),

    /// Keep a local file up to date with an environment's document
    ///
    /// Writes each version beside the file, checks it, replaces the file in one step and reloads. The old file
    /// stays in the state directory. A failed check or reload is reported as a rejection, which fails `--wait`. With an
    /// SDK key it can also revert a rollout, but never with an operator token.
    #[command(after_help = examples!(
        "meridian follow shop/production app.json --state-dir /var/lib/meridian-follow --check 'app --check-config {}' --reload 'systemctl reload app'"
    ))]
    Follow(follow::Follow),

    /// List the versions of an environment, newest first
    #[command(after_help = examples!("meridian history shop/production --limit 5"))]
    History {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// Maximum number of versions
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
    },

    /// Show a unified diff between the formatted documents of two versions
    #[command(after_help = examples!("meridian diff shop/production 41 42"))]
    Diff {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The old version
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        from: u64,
        /// The new version
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        to: u64,
    },

    /// Publish the document of an old version again, as a new version
    ///
    /// All regions get it immediately. Without --to, the command aborts a running rollout.
    #[command(after_help = examples!(
        "meridian rollback shop/production",
        "meridian rollback shop/production --to 41 --message 'checkout broke'"
    ))]
    Rollback(publish::Rollback),

    /// Roll versions out region by region: set policies, and watch, pause or abort a rollout
    ///
    /// `meridian help rollouts` shows how to set up a first policy.
    #[command(subcommand)]
    Rollout(rollout::RolloutCommand),

    /// List, create, edit, ramp and stop individual flags and segments
    #[command(subcommand, name = "flag", alias = "object")]
    Object(objects::ObjectCommand),

    /// Create segments, which are named groups of users that several flags share
    #[command(subcommand)]
    Segment(objects::SegmentCommand),

    /// Manage the JSON Schemas that each new value of a flag or a document must match
    #[command(subcommand)]
    Schema(schemas::SchemaCommand),

    /// Manage overwrite protection, which keeps a publish from undoing a kill switch, a rollback or a manual change
    ///
    /// `meridian help pins` explains what a pin protects, and when it ends.
    #[command(subcommand)]
    Pin(pins::PinCommand),

    /// List, approve, check and remove the changes of flags that wait
    #[command(subcommand)]
    Queue(queue::QueueCommand),

    /// Change and show the ID lists that Statsig's rules refer to
    #[command(subcommand)]
    List(id_lists::ListCommand),

    /// Show the changes that a directory of configs would make
    ///
    /// Validates the documents and changes nothing, so the role `reader` is enough. Exits with 0 if the
    /// cluster matches the directory, and with 2 if it differs. A usage error also exits with 2, but prints
    /// no plan.
    #[command(after_help = examples!(
        "meridian plan configs",
        "meridian plan configs --message 'checkout on' --output json > plan.json"
    ))]
    Plan(gitops::PlanArgs),

    /// Publish the changes in a directory of configs or in a saved plan
    ///
    /// Publishes one environment at a time, each only on top of the planned version. Publishes nothing if an
    /// environment has changed since the plan. It is safe to run again.
    #[command(after_help = examples!("meridian apply --plan plan.json", "meridian apply configs --message 'checkout on'"))]
    Apply(gitops::Apply),

    /// Show the versions that bypassed a directory of configs, and their authors
    ///
    /// Run it on the directory as it was last applied. Exits with 0 without drift, and with 2 with drift.
    #[command(after_help = examples!("meridian drift configs"))]
    Drift(gitops::DriftArgs),

    /// Keep an environment in sync with the flags of Statsig, Unleash or flagd
    ///
    /// `meridian help mirrors` says what happens when both sides change a flag, or when the source fails.
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),

    /// Look up a change whose outcome is unknown
    ///
    /// Exits with 0 if the change is committed, with 1 if it never will be, and with 8 if it is undecided.
    #[command(after_help = examples!(
        "meridian outcome 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66",
        "meridian outcome 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66 --settle"
    ))]
    Outcome(outcome::OutcomeArgs),

    /// Show the cluster's problems, and the role, health, lag and staleness of each node
    ///
    /// The first reachable node answers from its own view of the cluster.
    #[command(after_help = examples!(
        "meridian status",
        "meridian status --check || page-on-call",
        "meridian status --wait healthy --timeout 2m",
        "meridian status --output json | jq '.nodes[] | select(.healthy | not)'"
    ))]
    Status(status::StatusArgs),

    /// Show service levels against their objectives
    ///
    /// Lists for each region the percentage of good events in 30 days, the remaining error budget and the burn rates.
    /// The JSON output includes the busiest projects.
    #[command(after_help = examples!("meridian slo", "meridian slo --projects", "meridian slo rules > meridian.rules.yml"))]
    Slo(slo::Slo),

    /// List, add, promote, demote, remove and replace members
    #[command(subcommand)]
    Member(members::MemberCommand),

    /// Show the leader, or transfer leadership
    #[command(subcommand)]
    Leader(placement::LeaderCommand),

    /// Set the preferred regions for the leader, and whether lost voters are replaced
    #[command(subcommand)]
    Placement(placement::PlacementCommand),

    /// Take nodes out of service, so that they can stop without client errors
    ///
    /// A drained node gives up leadership and reports that it is not ready. It closes its streams gradually
    /// with UNAVAILABLE, so that clients move. It keeps its vote, and stays drained across restarts until
    /// `undrain`. The command returns when all named nodes are safe to stop.
    #[command(after_help = examples!(
        "meridian drain 2",
        "meridian drain --region us-east --timeout 5m"
    ))]
    Drain {
        #[command(flatten)]
        change: drain::DrainArgs,
        /// Drain even if the other voters are no majority, or no serving node would remain
        #[arg(long)]
        force: bool,
    },

    /// Put drained nodes back into service, and wait until they serve
    #[command(after_help = examples!("meridian undrain 2", "meridian undrain --region us-east"))]
    Undrain(drain::DrainArgs),

    /// Unlock environments after a restore or a recovery, and repeat the kill switches that were lost
    ///
    /// Edges and agents keep their last version through a restore, and offer it when they reconnect. The command compares
    /// the newest offer with the restored version, and stops each flag that is off or stopped there, but on in the restored
    /// version or missing from it. It lists all other differences for you to repeat, and asks before it publishes. Exits with 1
    /// if an environment stays locked.
    #[command(after_help = examples!(
        "meridian reconcile",
        "meridian reconcile shop/production --from lost.json",
        "meridian reconcile shop/staging --waive"
    ))]
    Reconcile(reconcile::Reconcile),

    /// Prepare or finish an upgrade of the cluster
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),

    /// Inject a controlled fault into the live cluster and report client errors
    ///
    /// Probe clients read in every region during the fault. The command undoes the fault at the end, when the
    /// probes fail, or on Ctrl-C. If the command dies, the nodes undo it. A drill is refused if the cluster
    /// cannot tolerate the fault or the error budget is low. Exits with 1 if clients would have noticed.
    #[command(subcommand)]
    Drill(drill::DrillCommand),

    /// Show a project's live events: changes, client connections and SDK events
    #[command(subcommand)]
    Events(events::EventsCommand),

    /// List changes to the cluster itself, newest first: members, placement, drains, repairs
    #[command(after_help = examples!("meridian journal --limit 20"))]
    Journal {
        /// Maximum number of entries
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
    },
}

/// Runs a command and returns its [exit code](crate::exit). Needs a tokio runtime with time and I/O.
pub fn run(global: Global, command: Command) -> Pin<Box<dyn Future<Output = ExitCode> + Send>> {
    let output = Output::new(global.output);
    Box::pin(async move { output.finish(dispatch(global, command, output).await) })
}

async fn dispatch(global: Global, command: Command, output: Output) -> Result<(), Exit> {
    // These commands must work while the selected context is broken.
    match command {
        Command::Context(command) => return contexts::run(&global, command, output),
        Command::Login(args) => return login::login(global, args, output).await,
        Command::Logout => return login::logout(&global, output).await,
        _ => {}
    }
    let mut connection = global.connect().await?;
    if let Command::Follow(follow::Follow { region: Some(region), .. }) = &command {
        connection.options.region = Some(region.clone());
    }
    let client = &connection.clone().client()?;
    // The first two compare by themselves, and `slo` can work without a cluster.
    if !matches!(command, Command::Status(_) | Command::Publish(_) | Command::Slo(_)) {
        client.prefer_latest_history().await;
    }
    if matches!(command, Command::Follow(_) | Command::Mirror(mirror::MirrorCommand::Run { once: false, .. }))
    {
        run_unattended(connection.clone(), client, output)?;
    }
    match command {
        Command::Context(_) | Command::Login(_) | Command::Logout => unreachable!("it has returned above"),
        Command::Project(command) => projects::project(client, command, output).await,
        Command::Env(command) => projects::environment(client, command, output).await,
        Command::Key(command) => keys::run(client, command, output).await,
        Command::Operator(command) => operators::run(client, command, output).await,
        Command::Issuer(command) => issuers::run(client, command, output).await,
        Command::Expired(command) => expired::run(client, command, output).await,
        Command::WhoAmI => output.show(&operators::identity(operators::own(client).await?)),
        Command::Limit(command) => quota::run(client, command, output).await,
        Command::Publish(args) => publish::publish(connection, args, output).await,
        Command::Get(args) => get::get(client, args, output).await,
        Command::Watch(args) => get::watch(client, args, global.deadline, output).await,
        Command::Follow(args) => follow::run(client, args, output).await,
        Command::History { environment, limit } => history::run(client, &environment, limit, output).await,
        Command::Diff { environment, from, to } => {
            history::diff(client, &environment, from, to, output).await
        }
        Command::Rollback(args) => publish::rollback(client, args, output).await,
        Command::Rollout(command) => rollout::run(client, command, output).await,
        Command::Object(command) => objects::run(client, command, output).await,
        Command::Schema(command) => schemas::run(client, command, output).await,
        Command::Segment(command) => objects::segment(client, command, output).await,
        Command::Pin(command) => pins::run(client, command, output).await,
        Command::Queue(command) => queue::run(client, command, output).await,
        Command::Reconcile(args) => reconcile::run(client, &connection.options, args, output).await,
        Command::Upgrade(command) => upgrade::run(client, command, output).await,
        Command::List(command) => id_lists::run(client, command, output).await,
        Command::Plan(args) => gitops::plan(client, args, output).await,
        Command::Apply(args) => gitops::apply(client, args, output).await,
        Command::Drift(args) => gitops::drift(client, args, output).await,
        Command::Mirror(command) => mirror::run(client, command, output).await,
        Command::Outcome(args) => outcome::run(client, args, output).await,
        Command::Status(args) => status::run(client, args, output).await,
        Command::Slo(args) => slo::run(client, args, output).await,
        Command::Member(command) => members::run(client, command, output).await,
        Command::Leader(command) => placement::leader(client, command, output).await,
        Command::Placement(command) => placement::placement(client, command, output).await,
        Command::Drain { change, force } => drain::run(client, change, Goal::Drained, force, output).await,
        Command::Undrain(change) => drain::run(client, change, Goal::Serving, false, output).await,
        Command::Drill(command) => drill::run(&connection.options, client, command, output).await,
        Command::Events(command) => events::run(client, command, output).await,
        Command::Journal { limit } => output.show(&journal::listed(client.events(limit).await?)),
    }
}

/// Prepares a command that delivers changes until a signal ends it.
fn run_unattended(connection: Connection, client: &Client, output: Output) -> Result<(), Exit> {
    /// As often as an agent looks for a recovered history.
    const COMPARISON_INTERVAL: std::time::Duration = std::time::Duration::from_secs(30);
    output.never_block()?;
    let comparing = client.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(COMPARISON_INTERVAL).await;
            comparing.prefer_latest_history().await;
        }
    });
    tokio::spawn(connection.keep_loaded(client.clone(), move |reloaded| match reloaded {
        Reloaded::Token | Reloaded::Certificates => output.note(&reloaded.to_string()),
        Reloaded::Failed(_) => output.warn(&reloaded.to_string()),
    }));
    Ok(())
}

#[cfg(test)]
mod tests;
