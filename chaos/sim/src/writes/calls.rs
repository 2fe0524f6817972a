//! Translates between the words of the model and the public API. The test sees the cluster only through this file.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use meridian_client::proto::admin::change_rollout_request::Action;
use meridian_client::proto::admin::rollout_policy::Stage;
use meridian_client::proto::admin::{self as v1, object_change, rollout};
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::{self as v2, Effect, PinEffect, write_request};
use meridian_client::proto::config::{Demand, GetConfigRequest};
use meridian_client::{Client, Config, Error, Fetched, IdSet, Options, Outcome, Reporter};
use meridian_model::Format;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::operators::OPERATORS;
use super::words::{
    APPROVER, Answer, Cause, Done, Field, IDS, LIST, MIRROR, Mirror, OBJECTS, PIPELINE, PRICE, Pace, STAGES,
    SWITCH, Seen, Ticket, Values, What, Write,
};
use crate::nodes::{ADMIN, TOKEN, address, endpoint};
use crate::plan::Plan;

const PROJECT: &str = "shop";
const REASON: &str = "simulated";
const SECRET: &str = "simulated-secret-of-the-application";

/// Outlasts an election, and the joins after a restore.
const PATIENCE: Duration = Duration::from_secs(60);

/// The leader asks the nodes for rejections once a second.
const GUARD_TIME: Duration = Duration::from_secs(3);

pub(super) struct Application {
    reporter: Reporter,
    reading: JoinHandle<()>,
}

impl Drop for Application {
    fn drop(&mut self) {
        self.reading.abort();
    }
}

pub(super) struct Calls {
    environment: &'static str,
    admin: Client,
    /// Has an SDK key, because the guards do not count tokens.
    application: Client,
    operators: BTreeMap<&'static str, Client>,
    /// Each knows only the node of its region. They are in the order of the stages.
    regions: Vec<Client>,
    /// Each runs in the region of its position, and has failed over to the next one.
    visitors: Vec<Client>,
}

impl Calls {
    pub(super) fn new(plan: &Plan) -> Result<Self> {
        let client = |token: &str, nodes: std::ops::Range<usize>| -> Result<Client> {
            let endpoints = nodes.map(|node| endpoint(plan, node).parse()).collect::<Result<Vec<_>, _>>()?;
            Ok(Client::new(Options { token: Some(token.into()), ..Options::new(endpoints) })?)
        };
        let visitor = |home: usize| -> Result<Client> {
            let endpoints = vec![endpoint(plan, (home + 1) % plan.nodes()).parse()?];
            let region = Some(plan.region_of(home).to_owned());
            Ok(Client::new(Options { token: Some(SECRET.into()), region, ..Options::new(endpoints) })?)
        };
        let operator = |name| Ok((name, client(&token(name), 0..plan.nodes())?));
        Ok(Self {
            environment: "live",
            admin: client(TOKEN, 0..plan.nodes())?,
            application: client(SECRET, 0..1)?,
            operators: OPERATORS
                .into_iter()
                .chain([MIRROR, PIPELINE, APPROVER])
                .map(operator)
                .collect::<Result<_>>()?,
            regions: (0..plan.nodes()).map(|node| client(TOKEN, node..node + 1)).collect::<Result<_>>()?,
            visitors: (0..plan.nodes()).map(visitor).collect::<Result<_>>()?,
        })
    }

    pub(super) fn in_environment(plan: &Plan, environment: &'static str) -> Result<Self> {
        Ok(Self { environment, ..Self::new(plan)? })
    }

    /// For a cluster that is prepared.
    pub(super) async fn in_new_environment(plan: &Plan, environment: &'static str) -> Result<Self> {
        let calls = Self::in_environment(plan, environment)?;
        calls.create_environment().await?;
        Ok(calls)
    }

    async fn create_environment(&self) -> Result<()> {
        let request = v1::CreateEnvironmentRequest {
            project: PROJECT.into(),
            environment: self.environment.into(),
            request_id: new_id(),
        };
        patiently(|| self.admin.create_environment(request.clone())).await?;
        Ok(())
    }

    pub(super) async fn send(
        &self,
        by: &str,
        mut request: v2::WriteRequest,
    ) -> Result<v2::WriteResponse, Error> {
        request.project = PROJECT.into();
        request.environment = self.environment.into();
        patiently(|| self.operators[by].write(request.clone())).await
    }

    /// Sends a write of an operator who knows of all edits and rollbacks, so that no pin refuses it.
    pub(super) async fn request(
        &self,
        by: &str,
        what: write_request::What,
        mut options: v2::Options,
    ) -> Result<v2::WriteResponse, Error> {
        options.reason = REASON.into();
        options.again = matches!(what, write_request::What::Document(_) | write_request::What::Objects(_));
        if matches!(what, write_request::What::Document(_)) {
            options.based_on = u64::MAX;
        }
        let mut request = v2::WriteRequest::default();
        (request.request_id, request.options, request.what) = (new_id(), Some(options), Some(what));
        self.send(by, request).await
    }

    /// What each region serves and what the queue holds, without a release between the two.
    pub(super) async fn served_with_details(&self) -> Result<(Vec<Config>, v2::Environment)> {
        loop {
            let before = served(&self.regions[0], self.environment).await?.release.version;
            let (configs, details) = tokio::try_join!(self.served(), self.details())?;
            if served(&self.regions[0], self.environment).await?.release.version == before {
                return Ok((configs, details));
            }
        }
    }

    /// What each region serves, in the order of the stages.
    pub(super) async fn served(&self) -> Result<Vec<Config>> {
        futures::future::try_join_all(self.regions.iter().map(|region| served(region, self.environment)))
            .await
    }

    /// What the clients of each region get from another region, in the order of the stages.
    pub(super) async fn served_after_failover(&self) -> Result<Vec<Config>> {
        futures::future::try_join_all(self.visitors.iter().map(|client| served(client, self.environment)))
            .await
    }

    /// Unlocks the environment after a restore, and returns its newest version. Without a source it waives the comparison.
    pub(super) async fn reconcile(&self, source: Option<&Config>) -> Result<u64> {
        let mut reconciliation = v2::Reconciliation::default();
        match source {
            Some(source) => reconciliation.source.get_or_insert_default().content = source.document.clone(),
            None => reconciliation.waive = true,
        }
        let mut request = v2::WriteRequest::default();
        request.project = PROJECT.into();
        request.environment = self.environment.into();
        request.request_id = new_id();
        request.what = Some(write_request::What::Reconciliation(reconciliation));
        Ok(patiently(|| self.admin.write(request.clone())).await?.newest_version)
    }

    /// Creates the environment, the operators, and a policy under which only an operator ends a stage.
    pub(super) async fn prepare(&self, plan: &Plan) -> Result<()> {
        let project = v1::CreateProjectRequest { project: PROJECT.into(), request_id: new_id() };
        patiently(|| self.admin.create_project(project.clone())).await?;
        self.create_environment().await?;
        let key = v1::CreateKeyRequest {
            project: PROJECT.into(),
            environment: self.environment.into(),
            secret: SECRET.into(),
            ..Default::default()
        };
        self.admin.create_key(key).await?;
        for name in OPERATORS.into_iter().chain([MIRROR, PIPELINE, APPROVER]) {
            let role = v1::Role::Publisher.into();
            let operator = v1::CreateOperatorRequest {
                name: name.into(),
                role,
                token: token(name),
                ..Default::default()
            };
            let mut request = v2::IssueTokenRequest::default();
            request.base = Some(operator);
            request.policy_only = name == PIPELINE;
            if name == APPROVER {
                request.set_approvals(v2::ApprovalRight::Approves);
            }
            self.admin.issue_token(request).await?;
        }
        let stage = |node| Stage { regions: vec![plan.region_of(node).to_owned()] };
        let policy = v1::RolloutPolicy {
            name: "default".into(),
            stages: (0..plan.nodes() - 1).map(stage).collect(),
            bake_ms: 3_600_000,
            guards: [("crash-loop".to_owned(), "off".to_owned())].into(),
            ..Default::default()
        };
        let request = v1::SetRolloutPolicyRequest { policy: Some(policy), force: true, ..Default::default() };
        self.admin.set_rollout_policy(request).await?;
        // Each node must know the operators before they call it.
        for region in &self.regions {
            let _ = served(region, self.environment).await;
        }
        Ok(())
    }

    pub(super) async fn write(&self, write: &Write, request_id: &str) -> Result<Answer> {
        let mut request = request(write);
        request.request_id = request_id.to_owned();
        if write.is_mirror() {
            self.as_mirror(write, &mut request);
        }
        let response = match self.send(write.by, request).await {
            Ok(response) => response,
            Err(Error::Refused { reason, findings, .. }) => {
                let stops = findings.iter().filter(|finding| finding.rule == "pin/stops");
                let stops = stops.map(|finding| object(&finding.path)).collect::<Result<_>>()?;
                return Ok(Answer::Refused { reason, stops });
            }
            Err(Error::NotFound { reason, .. }) => return Ok(Answer::Refused { reason, stops: Vec::new() }),
            Err(error) => return Err(error).with_context(|| format!("`{write}` failed")),
        };
        let mut done = match response.effect() {
            Effect::Unchanged if response.hold.is_some() => return Ok(Answer::Held),
            Effect::Unchanged => return Ok(Answer::Unchanged),
            Effect::Queued => {
                return Ok(Answer::Queued { ticket: response.queued.context("no ticket")?.ticket });
            }
            Effect::ListChanged => Done::default(),
            Effect::Released | Effect::Aborted => self.release(response.newest_version).await?,
            other => bail!("`{write}` had the effect {other:?}"),
        };

        let kept = response.pins.iter().filter(|met| met.effect() == PinEffect::Kept);
        done.kept = kept.flat_map(|met| &met.pin).map(|pin| object(&pin.id)).collect::<Result<_>>()?;
        for warning in response.warnings.iter().filter(|warning| warning.rule == "pin/kept") {
            done.kept.push(object(&warning.path)?);
        }
        done.is_held = response.hold.is_some();
        Ok(Answer::Done(done))
    }

    /// The answer of a plan, unless the node refuses it.
    pub(super) async fn plan(&self, write: &Write) -> Option<v2::WriteResponse> {
        let mut request = request(write);
        request.options.get_or_insert_default().set_mode(v2::Mode::Plan);
        self.send(write.by, request).await.ok()
    }

    /// Version 0 is the newest.
    pub(super) async fn release(&self, version: u64) -> Result<Done> {
        let request =
            v1::GetReleaseRequest { project: PROJECT.into(), environment: self.environment.into(), version };
        let node = self.current_node().await?;
        let stored = patiently(|| node.release(request.clone())).await?;
        Ok(Done {
            version: stored.release.version,
            rollback_of: stored.release.rollback_of,
            document: values(&stored.document)?,
            ..Done::default()
        })
    }

    pub(super) async fn look(&self) -> Result<Seen> {
        let served = self.served().await?;
        let node = &self.regions[0];
        let lists = v1::ListIdListsRequest { project: PROJECT.into(), environment: self.environment.into() };
        let (pins, lists, stage) =
            tokio::join!(self.pins(), patiently(|| node.id_lists(lists.clone())), self.stage(),);
        let pins = pins?.into_iter();
        Ok(Seen {
            version: served[0].release.version,
            served: served.iter().map(|config| values(&config.document)).collect::<Result<_>>()?,
            stage: stage?,
            list: list_with(lists?.first().map_or(0, |list| list.checksum))?,
            pins: pins
                .map(|pin| Ok((object(&pin.id)?, cause(pin.cause())?, pin.version)))
                .collect::<Result<_>>()?,
        })
    }

    async fn pins(&self) -> Result<Vec<v2::Pin>> {
        Ok(self.details().await?.pins)
    }

    pub(super) async fn details(&self) -> Result<v2::Environment> {
        let mut request = v2::ListEnvironmentsRequest::default();
        request.project = PROJECT.into();
        request.environment = self.environment.into();
        let listed = patiently(|| self.regions[0].environments(request.clone())).await?;
        Ok(listed.environments.into_iter().next().unwrap_or_default())
    }

    /// The stage of the running rollout.
    pub(super) async fn stage(&self) -> Result<Option<usize>> {
        let request = v1::ListRolloutsRequest {
            project: PROJECT.into(),
            environment: self.environment.into(),
            ..Default::default()
        };
        let listed = patiently(|| self.regions[0].rollouts(request.clone())).await?;
        let mut rollouts = listed.environments.into_iter().filter_map(|environment| environment.rollout);
        let running =
            rollouts.find(|it| matches!(it.state(), rollout::State::Baking | rollout::State::Paused));
        Ok(running.map(|running| running.stage as usize))
    }

    pub(super) async fn advance(&self, stage: usize) -> Result<()> {
        self.change_rollout(Action::Advance, stage).await
    }

    pub(super) async fn finish_rollout(&self) -> Result<()> {
        for stage in self.stage().await?.into_iter().flat_map(|first| first..=STAGES) {
            self.advance(stage).await?;
        }
        Ok(())
    }

    pub(super) async fn change_rollout(&self, action: Action, stage: usize) -> Result<()> {
        let request = v1::ChangeRolloutRequest {
            project: PROJECT.into(),
            environment: self.environment.into(),
            action: action.into(),
            reason: REASON.into(),
            version: 0,
            stage: u32::try_from(stage)?,
            request_id: new_id(),
        };
        patiently(|| self.admin.change_rollout(request.clone())).await?;
        Ok(())
    }

    /// Reports what `rollout check` reports for exit code 1. Returns whether the leader has ignored it.
    pub(super) async fn fail_check(&self) -> Result<bool> {
        let mut abort = v2::Abort::default();
        abort.unless_retreat = true;
        let mut request = v2::WriteRequest::default();
        request.request_id = new_id();
        request.what = Some(write_request::What::Abort(abort));
        request.options.get_or_insert_default().reason = REASON.into();
        Ok(!self.send(OPERATORS[1], request).await?.ignored.is_empty())
    }

    /// Calls the webhook of a node. Returns whether the leader has ignored it.
    pub(super) async fn alert(&self, node: usize) -> Result<bool> {
        let request = format!(
            "POST /rollout/{PROJECT}/{}?action=abort HTTP/1.1\r\nhost: {}\r\nauthorization: Bearer {}\r\n\
             content-length: 0\r\nconnection: close\r\n\r\n",
            self.environment,
            address(node),
            token(OPERATORS[1])
        );
        let mut stream = turmoil::net::TcpStream::connect((address(node), ADMIN)).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        ensure!(answer.starts_with("HTTP/1.1 200"), "the webhook answers {answer}");
        Ok(answer.contains("\"ignored\""))
    }

    /// Starts a client in the first stage, which reads until it is dropped.
    pub(super) fn application(&self) -> Application {
        let mut watch = self.application.watch(PROJECT, self.environment, 0);
        let reporter = watch.manual_reports();
        let reading = tokio::spawn(async move {
            loop {
                let _ = watch.next().await;
            }
        });
        Application { reporter, reading }
    }

    /// Returns whether the guard has reverted the version. It only holds the rollout if the application has connected
    /// after the rollout began, as after a crash of its node.
    pub(super) async fn reject(&self, application: Application, version: u64) -> Result<bool> {
        application.reporter.rejected(version, REASON);
        sleep(GUARD_TIME).await;
        drop(application);
        // A verdict may be on its way.
        sleep(GUARD_TIME).await;
        Ok(self.release(0).await?.version > version)
    }

    /// Waits until the queue has decided a change, or has begun a rollout without it.
    pub(super) async fn await_ticket(&self, ticket: &str) -> Result<Ticket> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let is_running = self.stage().await?.is_some();
            match patiently(|| self.admin.outcome(ticket, false)).await? {
                Outcome::Done { .. } => return Ok(Ticket::Released),
                Outcome::Refused { reason, message } if reason == "queue-dropped" => {
                    return Ok(Ticket::Dropped(message));
                }
                Outcome::Undecided { .. } if is_running => return Ok(Ticket::Waits),
                Outcome::Undecided { .. } if Instant::now() < deadline => {
                    sleep(Duration::from_millis(100)).await
                }
                outcome => bail!("a queued change is {outcome:?}"),
            }
        }
    }

    pub(super) async fn resume_queue(&self) -> Result<()> {
        self.amend(Amendment::ResumeQueue(true)).await
    }

    pub(super) async fn empty_queue(&self) -> Result<()> {
        let mut selection = v2::Selection::default();
        selection.all = true;
        self.amend(Amendment::RemoveQueued(selection)).await
    }

    pub(super) async fn remove_pins(&self, object: &str) -> Result<()> {
        let mut selection = v2::Selection::default();
        selection.objects = vec![name(object)];
        self.amend(Amendment::RemovePins(selection)).await
    }

    pub(super) async fn set_mirror(&self, before: Mirror, after: Mirror) -> Result<()> {
        self.amend(match (before, after) {
            (_, Mirror::Absent) => Amendment::RemoveMirror(true),
            (_, Mirror::Paused) => Amendment::PauseMirror(true),
            (Mirror::Absent, Mirror::Following) => Amendment::AddMirror(mirror_source(Format::Json)),
            (_, Mirror::Following) => Amendment::ResumeMirror(Default::default()),
        })
        .await
    }

    pub(super) async fn add_mirror(&self, format: Format) -> Result<()> {
        self.amend(Amendment::AddMirror(mirror_source(format))).await
    }

    /// The ids of the flags that the cluster lists as stopped.
    pub(super) async fn stopped(&self) -> Result<Vec<String>> {
        Ok(self.pins().await?.into_iter().filter(|pin| !pin.gives.is_empty()).map(|pin| pin.id).collect())
    }

    pub(super) async fn is_disabled(&self, id: &str) -> Result<bool> {
        Ok(self.pins().await?.iter().any(|pin| pin.id == id && pin.cause() == v2::Cause::Off))
    }

    /// Turns the request of an `apply` into that of the mirror, which sends only the differences of a list.
    fn as_mirror(&self, write: &Write, request: &mut v2::WriteRequest) {
        let options = request.options.insert(Default::default());
        options.expect_version = write.options.expect_version;
        options.mirror.get_or_insert_default().source = Some(mirror_source(Format::Json));
        if let (What::List { ids, expected }, Some(write_request::What::List(list))) =
            (&write.what, &mut request.what)
        {
            let [ids, expected] = [ids, expected].map(|list| id_set(list.keys()));
            list.added = ids.without(&expected).to_bytes();
            list.removed = expected.without(&ids).to_bytes();
            list.replace = false;
        }
    }

    /// A refusal does not matter, because the next step works with any leader.
    pub(super) async fn move_leader(&self, node_id: u64) {
        let _ = self.admin.transfer_leader(node_id).await;
    }

    pub(super) async fn backup(&self) -> Result<Vec<u8>> {
        let node = self.current_node().await?;
        let mut backup = patiently(|| node.backup()).await?;
        let mut bytes = Vec::new();
        while let Some(chunk) = backup.next().await? {
            bytes.extend(chunk);
        }
        Ok(bytes)
    }

    pub(super) async fn amend(&self, amendment: Amendment) -> Result<()> {
        Ok(self.amend_with(&self.admin, amendment).await?)
    }

    pub(super) async fn amend_as(&self, by: &str, amendment: Amendment) -> Result<(), Error> {
        self.amend_with(&self.operators[by], amendment).await
    }

    async fn amend_with(&self, client: &Client, amendment: Amendment) -> Result<(), Error> {
        let mut request = v2::AmendRequest::default();
        request.project = PROJECT.into();
        request.environment = self.environment.into();
        request.request_id = new_id();
        request.reason = REASON.into();
        request.amendment = Some(amendment);
        patiently(|| client.amend(request.clone())).await.map(drop)
    }

    /// A node that has all that is committed.
    async fn current_node(&self) -> Result<&Client> {
        served(&self.regions[0], self.environment).await?;
        Ok(&self.regions[0])
    }
}

pub(super) fn mirror_source(format: Format) -> v2::MirrorSource {
    let mut source = v2::MirrorSource::default();
    source.format = format.as_str().into();
    source.key_digest = vec![7; 32].into();
    source
}

pub(super) fn new_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

fn token(operator: &str) -> String {
    format!("simulated-token-of-{operator}")
}

/// Repeats a call until it has a definite answer.
async fn patiently<'a, T>(call: impl Fn() -> meridian_client::Answer<'a, T>) -> Result<T, Error> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Err(error) if error.is_retryable() && Instant::now() < deadline => {
                sleep(Duration::from_millis(100)).await
            }
            answer => return answer,
        }
    }
}

/// What a region serves after all that is committed.
async fn served(region: &Client, environment: &str) -> Result<Config> {
    let request = GetConfigRequest {
        project: PROJECT.into(),
        environment: environment.into(),
        demand: Some(Demand { linearizable: true, ..Demand::default() }),
        ..Default::default()
    };
    match patiently(|| Box::pin(region.get_config(request.clone()))).await? {
        Fetched::Config(config) => Ok(config),
        Fetched::NotModified(_) => bail!("a region serves nothing"),
    }
}

pub(super) fn options_with(pace: Pace) -> v2::Options {
    let mut options = v2::Options::default();
    match pace {
        Pace::Usual => {}
        Pace::Now => options.pace = Some(v2::options::Pace::Now(true)),
        Pace::Replace => options.set_when_busy(v2::WhenBusy::Replace),
        Pace::Queue => options.set_when_busy(v2::WhenBusy::Queue),
    }
    options
}

fn request(write: &Write) -> v2::WriteRequest {
    let mut options = options_with(write.pace);
    options.expect_version = write.options.expect_version;
    options.based_on = write.options.based_on;
    options.over = write.options.over.map(name).into_iter().collect();
    options.again = write.options.again;
    options.keep_pins = write.options.keep_pins;
    if write.is_source {
        options.set_origin(v2::Origin::Apply);
    }
    if write.pace == Pace::Now || matches!(write.what, What::Abort) {
        options.reason = REASON.into();
    }
    let what = what(&write.what);
    if matches!(what, write_request::What::List(_)) {
        options.accept = vec!["removal".into()];
    }
    let mut request = v2::WriteRequest::default();
    request.options = Some(options);
    request.what = Some(what);
    request
}

fn what(what: &What) -> write_request::What {
    let mut list = v2::ListChange::default();
    list.name = LIST.into();
    match what {
        What::Document(values) => {
            let mut content = json!({});
            for (field, value) in values {
                content[field.object][field.name] =
                    if field.name == SWITCH { json!(*value == 1) } else { json!(value) };
            }
            let mut document = v2::Document::default();
            document.format = "json".into();
            document.content = content.to_string().into();
            return write_request::What::Document(document);
        }
        What::Set(field, value) => {
            let change = match field.name {
                SWITCH => object_change::Change::Enabled(*value == 1),
                name => object_change::Change::Merge(json!({ name: value }).to_string().into()),
            };
            let mut objects = v2::Objects::default();
            objects.changes = vec![v1::ObjectChange { id: field.object.into(), change: Some(change) }];
            return write_request::What::Objects(objects);
        }
        What::Rollback(version) => {
            let mut rollback = v2::Rollback::default();
            rollback.to_version = version.unwrap_or(0);
            return write_request::What::Rollback(rollback);
        }
        What::Abort => return write_request::What::Abort(v2::Abort::default()),
        What::List { ids, expected } => {
            list.added = id_set(ids.keys()).to_bytes();
            list.replace = true;
            list.expect_checksum = Some(id_set(expected.keys()).checksum());
        }
        What::AddId(id) => list.added = id_set([id]).to_bytes(),
        What::RemoveId(id) => list.removed = id_set([id]).to_bytes(),
    }
    write_request::What::List(list)
}

fn values(document: &[u8]) -> Result<Values> {
    let mut values = Values::new();
    for (id, fields) in serde_json::from_slice::<BTreeMap<String, BTreeMap<String, Value>>>(document)? {
        for (name, value) in fields {
            let name =
                [SWITCH, PRICE].into_iter().find(|known| *known == name).context("an unknown field")?;
            let value = value.as_bool().map(u64::from).or(value.as_u64()).context("an unknown value")?;
            values.insert(Field { object: object(&id)?, name }, value);
        }
    }
    Ok(values)
}

fn id_set<'a>(ids: impl IntoIterator<Item = &'a Field>) -> IdSet {
    ids.into_iter().map(|id| id.name).collect()
}

/// The list with this checksum. The ids are so few that all sets can be tried.
fn list_with(checksum: u64) -> Result<Values> {
    let list = |set: usize| {
        let ids = IDS.into_iter().enumerate().filter(|(bit, _)| set >> bit & 1 == 1);
        ids.map(|(_, name)| (Field { object: LIST, name }, 1)).collect::<Values>()
    };
    (0..1 << IDS.len())
        .map(list)
        .find(|list| id_set(list.keys()).checksum() == checksum)
        .context("an unknown list")
}

fn name(object: &str) -> String {
    if object == LIST { format!("list/{LIST}") } else { object.to_owned() }
}

/// The object with this id or name.
fn object(id: &str) -> Result<&'static str> {
    let known = OBJECTS.into_iter().chain([LIST]).find(|known| id.rsplit('/').next() == Some(known));
    known.with_context(|| format!("the cluster names the unknown object {id:?}"))
}

fn cause(cause: v2::Cause) -> Result<Cause> {
    Ok(match cause {
        v2::Cause::Off => Cause::Off,
        v2::Cause::TakenBack => Cause::TakenBack,
        v2::Cause::ByHand => Cause::ByHand,
        other => bail!("a pin has the cause {other:?}"),
    })
}
