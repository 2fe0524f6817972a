//! `meridian reconcile`: finds what each locked environment has lost, and lets the leader repeat the stops.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use meridian_api::views::{ChangedObjects, FindingView, Stop};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{
    self, GetOfferRequest, GetOfferResponse, Mode, Reconciliation, WriteRequest, WriteResponse,
};
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::{Client, Endpoint, Error, Fetched, Options, Secret};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{environments, write};
use crate::error::CommandError;
use crate::flags::secret;
use crate::format::DocumentFormat;
use crate::names::{EnvironmentName, Parsed};
use crate::output::{Exit, Output};
use crate::text::{clean, counted};
use crate::view::View;
use crate::{findings, input};

/// Edges and agents repeat their offers every 2 s, once they have reconnected.
const OFFER_PATIENCE: Duration = Duration::from_secs(5);
const OFFER_POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Args)]
pub struct Reconcile {
    /// The environments [default: all that are locked]
    #[arg(value_name = "PROJECT/ENV")]
    environments: Vec<EnvironmentName>,
    /// Read this edge with your token, if it cannot reach the cluster. May be repeated, and the newest version counts
    #[arg(long, value_name = "URL", value_parser = Parsed::<Endpoint>::new())]
    edge: Vec<Endpoint>,
    /// Read this agent with its SDK key, if it cannot reach the cluster. May be repeated
    #[arg(long, value_name = "URL", value_parser = Parsed::<Endpoint>::new(), requires = "sdk_key")]
    agent: Vec<Endpoint>,
    /// The SDK key of the agents
    #[arg(long, value_name = "KEY", env = "MERIDIAN_SDK_KEY", hide_env_values = true, value_parser = secret)]
    sdk_key: Option<Secret>,
    /// Read what `meridian get` has saved from an edge or an agent: a file for one environment, or a directory with
    /// PROJECT/ENV.json
    #[arg(long, value_name = "PATH", conflicts_with_all = ["edge", "agent"])]
    from: Option<PathBuf>,
    /// Unlock without a source. This lifts every kill switch that was lost
    #[arg(long, conflicts_with_all = ["edge", "agent", "from"])]
    waive: bool,
    /// Publish without asking
    #[arg(long, short)]
    yes: bool,
    /// Only show what would be stopped, and what else differs
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
}

/// An edge or an agent.
struct Holder {
    name: String,
    /// The failure, once it has not answered. Each further environment would wait for it again.
    client: Result<Client, String>,
}

#[derive(Default, Serialize)]
struct Report {
    environments: Vec<Reconciled>,
    locked: Vec<Locked>,
}

#[derive(Serialize)]
struct Reconciled {
    environment: String,
    /// `None` for a waiver.
    source: Option<String>,
    stops: Vec<Stop>,
    /// The flags that are only switched off, because they have no known value.
    disabled: Vec<String>,
    /// What the source has beyond the new version, which is not repeated.
    differences: Vec<String>,
    warnings: Vec<FindingView>,
    /// `None` until it is published.
    version: Option<u64>,
}

#[derive(Serialize)]
struct Locked {
    environment: String,
    reason: String,
}

pub(crate) async fn run(
    client: &Client,
    options: &Options,
    args: Reconcile,
    output: Output,
) -> Result<(), Exit> {
    let environments =
        if args.environments.is_empty() { locked(client).await? } else { args.environments.clone() };
    if environments.len() > 1 && args.from.as_deref().is_some_and(|path| !path.is_dir()) {
        let error = CommandError::local(
            "--from names no directory, and one file cannot be the source of several environments",
        );
        return Err(error
            .hint("name the file's environment, as in `meridian reconcile shop/live --from lost.json`")
            .into());
    }
    let mut holders = holders(options, &args)?;
    let mut report = Report::default();
    let mut requests = Vec::new();
    let offers_due = Instant::now() + OFFER_PATIENCE;
    for at in &environments {
        match plan(client, at, &args, &mut holders, offers_due).await {
            Ok((request, planned)) => {
                requests.push(request);
                report.environments.push(planned);
            }
            Err(reason) => report.locked.push(Locked { environment: at.to_string(), reason }),
        }
    }
    if !args.dry_run && !requests.is_empty() {
        if args.yes && output.is_text() {
            // The final report names those that stay locked.
            let locked = std::mem::take(&mut report.locked);
            output.show(&report)?;
            report.locked = locked;
        } else if !args.yes {
            output.show(&report)?;
            let question = format!("Publish {}?", counted(requests.len(), "environment"));
            input::confirm(&question, "check the list, and repeat the command with --yes")?;
        }
        report = publish(client, requests, report).await;
    }
    output.show(&report)?;
    if report.locked.is_empty() {
        return Ok(());
    }
    let error = CommandError::local(format!(
        "{} could not be reconciled",
        counted(report.locked.len(), "environment")
    ));
    let first = if !args.edge.is_empty() {
        "an edge needs a token from `meridian operator create`, and not the cluster's first one; otherwise name another source"
    } else if args.agent.is_empty() && args.from.is_none() && !args.waive {
        "repeat the command once your edges and agents have reconnected, or name a source with --edge, --agent or --from"
    } else {
        "name another source"
    };
    let last = "`meridian reconcile PROJECT/ENV --waive` unlocks without a source, and lifts every kill switch that was lost";
    Err(error.hint(format!("{first}. {last}")).into())
}

async fn locked(client: &Client) -> Result<Vec<EnvironmentName>, Error> {
    let listed = environments::list(client, None).await?.environments.into_iter().filter(|it| it.locked);
    Ok(listed.filter_map(|it| format!("{}/{}", it.project, it.environment).parse().ok()).collect())
}

fn holders(options: &Options, args: &Reconcile) -> Result<Vec<Holder>, Error> {
    let edges = args.edge.iter().map(|edge| (edge, options.token.clone()));
    let agents = args.agent.iter().map(|agent| (agent, args.sdk_key.clone()));
    let holder = |(endpoint, token): (&Endpoint, _)| {
        let options = Options { endpoints: vec![endpoint.clone()], token, ..options.clone() };
        Ok(Holder { name: endpoint.to_string(), client: Ok(Client::new(options)?) })
    };
    edges.chain(agents).map(holder).collect()
}

/// The request for one environment, and its dry run. The error says why the environment stays locked.
async fn plan(
    client: &Client,
    at: &EnvironmentName,
    args: &Reconcile,
    holders: &mut [Holder],
    offers_due: Instant,
) -> Result<(WriteRequest, Reconciled), String> {
    let (source, reconciliation) = if args.waive {
        let mut waiver = Reconciliation::default();
        waiver.waive = true;
        (None, waiver)
    } else {
        let (name, reconciliation) = match &args.from {
            Some(path) => read_file(path, at)?,
            None if holders.is_empty() => read_offer(client, at, offers_due).await?,
            None => read_newest(holders, at).await?,
        };
        (Some(name), reconciliation)
    };
    let (project, environment) = at.parts();
    let request =
        write::request_to(&project, &environment, What::Reconciliation(reconciliation), Default::default());
    let mut dry_run = request.clone();
    dry_run.options.get_or_insert_default().set_mode(Mode::DryRun);
    let response = client.write(dry_run).await.map_err(|error| error.to_string())?;
    let planned = Reconciled::new(&request, source, response);
    Ok((request, planned))
}

/// Waits for a complete offer until it is `due`.
async fn read_offer(
    client: &Client,
    at: &EnvironmentName,
    due: Instant,
) -> Result<(String, Reconciliation), String> {
    let mut request = GetOfferRequest::default();
    (request.project, request.environment) = at.parts();
    loop {
        let GetOfferResponse { document, version, holder, is_partial, .. } =
            client.offer(request.clone()).await.map_err(|error| error.to_string())?;
        if document.is_some() && !is_partial {
            let mut reconciliation = Reconciliation::default();
            (reconciliation.source, reconciliation.source_version) = (document, version);
            return Ok((format!("version {version} of {holder}"), reconciliation));
        }
        if Instant::now() >= due {
            return Err(if is_partial {
                format!(
                    "only {holder} has offered version {version}, and that key reads only some of the flags"
                )
            } else {
                "no edge or agent has offered what it served before the loss".to_owned()
            });
        }
        sleep(OFFER_POLL_INTERVAL).await;
    }
}

fn read_file(path: &Path, at: &EnvironmentName) -> Result<(String, Reconciliation), String> {
    let path = if path.is_dir() { path.join(format!("{at}.json")) } else { path.to_owned() };
    let name = path.to_string_lossy().into_owned();
    let mut reconciliation = Reconciliation::default();
    reconciliation.source.get_or_insert_default().content =
        input::document(&name, DocumentFormat::Json).map_err(|error| error.message)?;
    Ok((name, reconciliation))
}

/// Of equal versions it takes the largest, because a key with an application scope gets only a part.
async fn read_newest(
    holders: &mut [Holder],
    at: &EnvironmentName,
) -> Result<(String, Reconciliation), String> {
    let (mut found, mut failures) = (Vec::new(), Vec::new());
    for Holder { name, client } in holders {
        let (project, environment) = at.parts();
        let request = GetConfigRequest { project, environment, ..Default::default() };
        let fetched = match client {
            Ok(client) => client.get_config_and_coming(request).await,
            Err(failure) => {
                failures.push(format!("{name}: {failure}"));
                continue;
            }
        };
        match fetched {
            Ok((Fetched::Config(config), _)) => found.push((name.clone(), config)),
            Ok((Fetched::NotModified(_), _)) => {}
            Err(error) => {
                failures.push(format!("{name}: {error}"));
                if matches!(error, Error::Unavailable { .. }) {
                    *client = Err(error.to_string());
                }
            }
        }
    }
    let newest = found.into_iter().max_by_key(|(_, config)| (config.release.version, config.document.len()));
    let (name, config) = newest.ok_or_else(|| format!("no source has it ({})", failures.join("; ")))?;
    let mut source = admin_v2::Document::default();
    source.format =
        DocumentFormat::from_proto(config.release.format).map(|it| it.to_string()).unwrap_or_default();
    source.content = config.document;
    let mut reconciliation = Reconciliation::default();
    reconciliation.source = Some(source);
    reconciliation.source_version = config.release.version;
    Ok((format!("version {} of {name}", config.release.version), reconciliation))
}

/// A failure in one environment does not hold up the others.
async fn publish(client: &Client, requests: Vec<WriteRequest>, planned: Report) -> Report {
    let mut report = Report { locked: planned.locked, ..Report::default() };
    for (request, planned) in requests.into_iter().zip(planned.environments) {
        match client.write(request).await {
            Ok(written) => {
                let version = written.release.map_or(written.newest_version, |release| release.version);
                report.environments.push(Reconciled { version: Some(version), ..planned });
            }
            Err(error) => {
                report.locked.push(Locked { environment: planned.environment, reason: error.to_string() })
            }
        }
    }
    report
}

impl Reconciled {
    fn new(request: &WriteRequest, source: Option<String>, mut response: WriteResponse) -> Self {
        let differences = std::mem::take(&mut response.descriptions);
        let ChangedObjects { stops, changed, warnings, .. } = ChangedObjects::new(request, response);
        let disabled = changed
            .into_iter()
            .map(|it| it.id)
            .filter(|id| stops.iter().all(|stop| stop.id != *id))
            .collect();
        let environment = format!("{}/{}", request.project, request.environment);
        Self { environment, source, stops, disabled, differences, warnings, version: None }
    }

    fn write_plan(&self, to: &mut dyn Write) -> io::Result<()> {
        let Self { environment, source, stops, disabled, differences, warnings, .. } = self;
        let Some(source) = source else {
            return writeln!(
                to,
                "{environment}: serves the restored version again, which lifts any lost kill switch"
            );
        };
        let mut lines = vec![format!("{environment}, compared with {source}:")];
        lines.extend(stops.iter().map(|Stop { id, gives }| format!("  stop {id}: all users get {gives}")));
        lines.extend(disabled.iter().map(|id| format!("  switch {id} off")));
        if stops.is_empty() && disabled.is_empty() {
            lines.push("  no kill switch was lost".to_owned());
        }
        lines.extend(differences.iter().map(|difference| format!("  lost, and not repeated: {difference}")));
        lines.extend(warnings.iter().map(|warning| format!("  {}", findings::line(warning))));
        lines.iter().try_for_each(|line| writeln!(to, "{}", clean(line)))
    }
}

impl View for Report {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.environments.is_empty() && self.locked.is_empty() {
            return writeln!(to, "no environment is locked");
        }
        for reconciled in &self.environments {
            match reconciled.version {
                None => reconciled.write_plan(to)?,
                Some(version) => {
                    let stops = counted(reconciled.stops.len(), "stop");
                    writeln!(
                        to,
                        "{} is unlocked at version {version}, with {stops} repeated",
                        reconciled.environment
                    )?;
                }
            }
        }
        let mut locked = self.locked.iter();
        locked.try_for_each(|it| writeln!(to, "{} is not reconciled: {}", it.environment, clean(&it.reason)))
    }
}
