//! Feeds the open pages of the console.
//!
//! A page has the permissions of its operator. It costs each member three queries a second: two about the
//! cluster, which all pages share, and one about its project. Running rollouts add two. After a change,
//! pages poll faster until the other nodes have had time to apply it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Extensions, HeaderMap};
use meridian_model::{Name, Role};
use meridian_proto::admin::{ClusterStatusRequest, TailEventsRequest};
use meridian_proto::reason;
use meridian_serve::auth;
use meridian_serve::config::Listen;
use meridian_serve::grpc::operators_only;
use meridian_serve::shares::{Place, Places, Shares};
use meridian_serve::tls::settings::Settings;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};

use crate::admin::Admin;
use crate::admin::caller::Caller;
use crate::admin::cluster::{WholeStatus, whole_status};
use crate::admin::events::{Extra, Tail, known_project};
use crate::rollout::Survey;

mod forward;
mod messages;
mod rights;
mod session;
pub(crate) mod sign_in;

pub use session::{Need, Session};

/// Each page holds a connection of the admin listener, and health probes need some too.
const MAX_PAGES: usize = 16;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After a change, a page polls at this interval for [`FAST_POLL_PERIOD`].
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(250);

const FAST_POLL_PERIOD: Duration = Duration::from_secs(2);

/// Bounds the wait for a late member under slow timers, because all pages stand still meanwhile.
const STATUS_PATIENCE: Duration = Duration::from_secs(2);

/// The interval of the cheap local check for changes.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub struct Console(Arc<Inner>);

struct Inner {
    admin: Admin,
    pages: Places,
    sessions: Shares<crate::admin::classes::Account>,
    tls: Settings,
    listen: Listen,
    /// The last poll of the cluster, shared by all pages. Locked during a poll.
    cluster: Mutex<Option<Arc<Cluster>>>,
    stopping: CancellationToken,
}

struct Cluster {
    asked: Instant,
    status: WholeStatus,
    traffic: Survey,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// `cluster`, `overview`, `project` or `events`.
    pub topic: &'static str,
    /// Has the form of `--output json` where a matching command exists.
    pub data: Value,
}

/// A page that is open. Dropping it closes it.
pub struct Page {
    console: Console,
    caller: Caller,
    /// The requested project, or else the first visible one.
    project: Option<(Name, Tail)>,
    /// The last message of each topic that is sent only when it changes.
    sent: BTreeMap<&'static str, Value>,
    /// `None` before the first poll.
    polled_at: Option<Instant>,
    fast_until: Instant,
    marker: ChangeMarker,
    _permit: Place,
}

/// Local state that shows an election or an operator's change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ChangeMarker {
    leader: u64,
    term: u64,
    changes: u64,
}

impl ChangeMarker {
    fn of(caller: &Caller) -> Self {
        let status = caller.handle().status();
        let changes = caller.handle().catalog().view().directory.audit_head().sequence;
        Self { leader: status.leader, term: status.term, changes }
    }
}

impl Console {
    pub fn new(admin: Admin, tls: Settings, listen: Listen, stopping: CancellationToken) -> Self {
        Self(Arc::new(Inner {
            admin,
            pages: Places::new(MAX_PAGES),
            sessions: Shares::default(),
            tls,
            listen,
            cluster: Mutex::default(),
            stopping,
        }))
    }

    /// Authorizes the request, and opens a page for the project or else for the first visible one.
    pub async fn open(
        &self,
        headers: HeaderMap,
        extensions: Extensions,
        project: Option<String>,
    ) -> Result<Page, Status> {
        let request = self.authenticate(headers, extensions, Role::Reader).await?;
        let admin = &self.0.admin;
        let (mut caller, project) = match project {
            None => (admin.admit(request.map(|()| ClusterStatusRequest {})).await?.0, None),
            Some(project) => {
                let asked = TailEventsRequest { project, after: Vec::new() };
                let (caller, asked) = admin.admit(request.map(|()| asked)).await?;
                let project = known_project(&caller, &asked.project)?;
                (caller, Some(project))
            }
        };
        let place = caller.open_stream(&self.0.pages, reason::CONSOLES_OPEN, "consoles")?;
        Ok(Page {
            console: self.clone(),
            project: project.map(|name| follow(&caller, name)),
            caller,
            sent: BTreeMap::new(),
            polled_at: None,
            fast_until: Instant::now(),
            marker: ChangeMarker::default(),
            _permit: place,
        })
    }

    pub(crate) fn admin(&self) -> &Admin {
        &self.0.admin
    }

    /// Needs an operator token unless the configuration opens the console to readers.
    async fn authenticate(
        &self,
        headers: HeaderMap,
        mut extensions: Extensions,
        role: Role,
    ) -> Result<Request<()>, Status> {
        let access = &self.0.admin.shared.access;
        if role == Role::Reader
            && auth::bearer(&headers).is_none()
            && let Some(anonymous) = access.auth.anonymous()
        {
            extensions.insert(anonymous.clone());
        } else {
            let known = operators_only::authenticate(access, &headers, &mut extensions).await;
            // HTTP has 401 for an unknown token, and 403 for a missing role.
            known.map_err(|status| match status.code() {
                Code::PermissionDenied => Status::unauthenticated(status.message()),
                _ => status,
            })?;
        }
        Ok(Request::from_parts(MetadataMap::from_headers(headers), extensions, ()))
    }

    /// Polls the cluster unless the last poll is recent enough.
    async fn poll(&self, caller: &Caller, age_max: Duration) -> Arc<Cluster> {
        let mut last = self.0.cluster.lock().await;
        if let Some(last) = last.as_ref().filter(|last| last.asked.elapsed() <= age_max) {
            return last.clone();
        }
        let asked = Instant::now();
        let (status, traffic) =
            tokio::join!(whole_status(caller, STATUS_PATIENCE), Survey::of_traffic(caller.handle()));
        let cluster = Arc::new(Cluster { asked, status, traffic });
        *last = Some(cluster.clone());
        cluster
    }
}

fn follow(caller: &Caller, project: Name) -> (Name, Tail) {
    (project.clone(), Tail::new(caller.clone(), project, Vec::new()))
}

impl Page {
    /// Returns the messages of the next poll, or `None` when the node stops. The caller closes the page after
    /// an error, such as a revoked token.
    pub async fn next(&mut self) -> Option<Result<Vec<Message>, Status>> {
        let stopping = self.console.0.stopping.clone();
        stopping.run_until_cancelled(self.poll()).await
    }

    async fn poll(&mut self) -> Result<Vec<Message>, Status> {
        let interval = self.until_due().await;
        self.caller.check_token()?;
        if self.project.is_none() {
            self.project = messages::first_project(&self.caller).map(|name| follow(&self.caller, name));
        }
        let in_project = async {
            let (name, tail) = self.project.as_mut()?;
            Some(tokio::join!(messages::environments_json(&self.caller, name), tail.poll(Extra::Served)))
        };
        // Reuses the result of another page that polled just now.
        let cluster = self.console.poll(&self.caller, interval / 2);
        let (cluster, overview, in_project) =
            tokio::join!(cluster, messages::overview_json(&self.caller), in_project);
        let mut messages = vec![
            Message { topic: "cluster", data: messages::cluster_json(&self.caller, &cluster) },
            Message { topic: "overview", data: overview },
        ];
        if let (Some((name, _)), Some((environments, poll))) = (&self.project, in_project) {
            messages.push(Message {
                topic: "project",
                data: messages::project_json(name, environments, poll.served),
            });
            messages.extend(messages::events(poll.message));
        }
        messages.retain(|message| self.is_news(message));
        Ok(messages)
    }

    /// Waits until a poll is due, and returns the current interval.
    async fn until_due(&mut self) -> Duration {
        loop {
            let marker = ChangeMarker::of(&self.caller);
            if marker != self.marker && self.polled_at.is_some() {
                self.fast_until = Instant::now() + FAST_POLL_PERIOD;
            }
            self.marker = marker;
            let is_fast = Instant::now() < self.fast_until;
            let interval = if is_fast { FAST_POLL_INTERVAL } else { POLL_INTERVAL };
            if self.polled_at.is_none_or(|polled_at| polled_at.elapsed() >= interval) {
                self.polled_at = Some(Instant::now());
                return interval;
            }
            tokio::time::sleep(CHANGE_CHECK_INTERVAL).await;
        }
    }

    /// Whether the message differs from the last one of its topic.
    fn is_news(&mut self, message: &Message) -> bool {
        let Message { topic, data } = message;
        matches!(*topic, "cluster" | "events") || self.sent.insert(topic, data.clone()).as_ref() != Some(data)
    }
}
