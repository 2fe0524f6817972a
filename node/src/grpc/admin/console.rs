//! Feeds the open pages of the console.
//!
//! A page has the permissions of its operator. It costs each member two queries a second: one about the
//! cluster, which all pages share, and one about its project. After a change, pages poll faster until the
//! other nodes have had time to apply it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Extensions, HeaderMap};
use meridian_model::Name;
use meridian_proto::admin::{ClusterStatusRequest, ClusterStatusResponse, TailEventsRequest};
use meridian_proto::raft::{ActivityRequest, RefusedOften};
use meridian_replication::Handle;
use serde_json::Value;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor as _;
use tonic::{Code, Request, Status};

use super::caller::Caller;
use super::events::{Beside, Tail};
use super::{Admin, OperatorsOnly};
use crate::auth;
use crate::grpc::{reason, status};
use crate::reads::access::Access;

mod messages;

/// Each page holds a connection of the admin listener, and health probes need some too.
const PAGES: usize = 16;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// After a change, a page polls at this interval for [`HURRY`].
const HURRIED_INTERVAL: Duration = Duration::from_millis(250);

const HURRY: Duration = Duration::from_secs(2);

/// The interval of the cheap local check for changes.
const NOTICE_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub struct Console(Arc<Inner>);

struct Inner {
    admin: Admin,
    door: OperatorsOnly,
    pages: Arc<Semaphore>,
    /// The last poll of the cluster, shared by all pages. Locked during a poll.
    cluster: Mutex<Option<Arc<Cluster>>>,
    stopping: CancellationToken,
}

struct Cluster {
    asked: Instant,
    status: ClusterStatusResponse,
    /// The most rejected clients, by node.
    refused: Vec<(u64, RefusedOften)>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// `cluster`, `projects`, `project` or `events`.
    pub about: &'static str,
    /// Has the form of `--output json` where a matching command exists.
    pub told: Value,
}

/// A page that is open. Dropping it closes it.
pub struct Page {
    console: Console,
    caller: Caller,
    /// The requested project, or else the first visible one.
    project: Option<(Name, Tail)>,
    /// The last message of each topic that is sent only when it changes.
    told: BTreeMap<&'static str, Value>,
    /// `None` before the first poll.
    looked: Option<Instant>,
    hurries_until: Instant,
    signs: Signs,
    _place: OwnedSemaphorePermit,
}

/// Local state that shows an election or an operator's change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Signs {
    leader: u64,
    term: u64,
    changes: u64,
}

impl Signs {
    fn of(caller: &Caller) -> Self {
        let status = caller.handle().status();
        let changes = caller.handle().catalog().view().directory.audit_head().sequence;
        Self { leader: status.leader, term: status.term, changes }
    }
}

impl Console {
    pub(in crate::grpc) fn new(handle: Handle, access: Arc<Access>, stopping: CancellationToken) -> Self {
        Self(Arc::new(Inner {
            admin: Admin::new(handle, access.clone()),
            door: OperatorsOnly::new(access),
            pages: Arc::new(Semaphore::new(PAGES)),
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
        let request = self.let_in(headers, extensions)?;
        let admin = &self.0.admin;
        let (caller, project) = match project {
            None => (admin.admit(request.map(|()| ClusterStatusRequest {})).await?.0, None),
            Some(project) => {
                let asked = TailEventsRequest { project, after: Vec::new() };
                let (caller, asked) = admin.admit(request.map(|()| asked)).await?;
                let project = caller.project(&asked.project)?;
                (caller, Some(project))
            }
        };
        let Ok(place) = self.0.pages.clone().try_acquire_owned() else {
            return Err(status::because(
                Code::ResourceExhausted,
                reason::CONSOLES_OPEN,
                "this node has too many open consoles: close one, or open that of another node",
            ));
        };
        Ok(Page {
            console: self.clone(),
            project: project.map(|name| follow(&caller, name)),
            caller,
            told: BTreeMap::new(),
            looked: None,
            hurries_until: Instant::now(),
            signs: Signs::default(),
            _place: place,
        })
    }

    /// Needs an operator token unless the configuration opens the console.
    fn let_in(&self, headers: HeaderMap, extensions: Extensions) -> Result<Request<()>, Status> {
        let Inner { admin, door, .. } = &*self.0;
        let onlooker = admin.shared.access.auth.onlooker().filter(|_| auth::bearer(&headers).is_none());
        let mut request = Request::from_parts(MetadataMap::from_headers(headers), extensions, ());
        let Some(onlooker) = onlooker else {
            // HTTP has 401 for an unknown token, and 403 for a missing role.
            let known = door.clone().call(request);
            return known.map_err(|status| match status.code() {
                Code::PermissionDenied => Status::unauthenticated(status.message()),
                _ => status,
            });
        };
        request.extensions_mut().insert(onlooker.clone());
        Ok(request)
    }

    /// Polls the cluster unless the last poll is recent enough.
    async fn look(&self, caller: &Caller, age_max: Duration) -> Arc<Cluster> {
        let mut last = self.0.cluster.lock().await;
        if let Some(last) = last.as_ref().filter(|last| last.asked.elapsed() <= age_max) {
            return last.clone();
        }
        let asked = Instant::now();
        let ask = |_| ActivityRequest { with_refused: true, ..Default::default() };
        let (status, activity) = tokio::join!(caller.cluster_status(), caller.handle().activity(ask));
        let refused = activity.into_iter().flat_map(|(node, answer)| {
            answer.unwrap_or_default().refused.into_iter().map(move |refused| (node, refused))
        });
        let cluster = Arc::new(Cluster { asked, status, refused: refused.collect() });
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
        stopping.run_until_cancelled(self.look()).await
    }

    async fn look(&mut self) -> Result<Vec<Message>, Status> {
        let interval = self.until_due().await;
        self.caller.must_be_known()?;
        if self.project.is_none() {
            self.project = self.caller.first_project().map(|name| follow(&self.caller, name));
        }
        let in_project = async {
            match &mut self.project {
                Some((_, tail)) => Some(tail.look(Beside::Served).await),
                None => None,
            }
        };
        // Reuses the result of another page that polled just now.
        let (cluster, in_project) = tokio::join!(self.console.look(&self.caller, interval / 2), in_project);
        let mut messages = vec![
            Message { about: "cluster", told: self.caller.cluster_told(&cluster) },
            Message { about: "projects", told: self.caller.projects_told() },
        ];
        if let (Some((name, _)), Some(look)) = (&self.project, in_project) {
            messages.push(Message { about: "project", told: self.caller.project_told(name, look.served) });
            messages.extend(messages::events(look.message));
        }
        messages.retain(|message| self.is_news(message));
        Ok(messages)
    }

    /// Waits until a poll is due, and returns the current interval.
    async fn until_due(&mut self) -> Duration {
        loop {
            let signs = Signs::of(&self.caller);
            if signs != self.signs && self.looked.is_some() {
                self.hurries_until = Instant::now() + HURRY;
            }
            self.signs = signs;
            let hurries = Instant::now() < self.hurries_until;
            let interval = if hurries { HURRIED_INTERVAL } else { LOOK_INTERVAL };
            if self.looked.is_none_or(|looked| looked.elapsed() >= interval) {
                self.looked = Some(Instant::now());
                return interval;
            }
            tokio::time::sleep(NOTICE_INTERVAL).await;
        }
    }

    /// Whether the message differs from the last one of its topic.
    fn is_news(&mut self, message: &Message) -> bool {
        let Message { about, told } = message;
        matches!(*about, "cluster" | "events") || self.told.insert(about, told.clone()).as_ref() != Some(told)
    }
}
