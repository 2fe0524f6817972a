//! Pages of the console: who may open one, and when it is told something.
//!
//! A page asks as any operator does, with the same rights ([`Admin::admit`]). It costs each member two questions a second: one
//! about the cluster, whose answer all pages share, and one about its project. Right after a change here they come faster,
//! until the other nodes have had time to follow.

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

mod told;

/// Pages that may be open on a node. Each holds a connection of the admin listener, where probes must find one.
const PAGES: usize = 16;

/// Between two looks of a page while nothing changes.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The same for a while after a change, and the least there ever is between two.
const HURRIED_INTERVAL: Duration = Duration::from_millis(250);

/// How long that while is.
const HURRY: Duration = Duration::from_secs(2);

/// How soon a change is noticed that this node has applied. Looking costs next to nothing.
const NOTICE_INTERVAL: Duration = Duration::from_millis(50);

/// Serves pages. Cheap to clone; all clones are one.
#[derive(Clone)]
pub struct Console(Arc<Inner>);

struct Inner {
    admin: Admin,
    door: OperatorsOnly,
    pages: Arc<Semaphore>,
    /// The last look at the cluster, which is for all pages. Locked while there is a new one.
    cluster: Mutex<Option<Arc<Cluster>>>,
    stopping: CancellationToken,
}

/// All members at one moment.
struct Cluster {
    asked: Instant,
    status: ClusterStatusResponse,
    /// Whom each node refuses most.
    refused: Vec<(u64, RefusedOften)>,
}

/// What a page is told.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// `cluster`, `projects`, `project` or `events`.
    pub about: &'static str,
    /// As `meridian` prints it with `--output json`, where there is a command for it.
    pub told: Value,
}

/// A page that is open. Dropping it closes it.
pub struct Page {
    console: Console,
    caller: Caller,
    /// The project that was asked for; else the first that there is.
    project: Option<(Name, Tail)>,
    /// What was told last, of what seldom changes.
    told: BTreeMap<&'static str, Value>,
    /// `None`: the first look is due at once.
    looked: Option<Instant>,
    hurries_until: Instant,
    signs: Signs,
    _place: OwnedSemaphorePermit,
}

/// What is noticed without asking anybody: who leads, and how many changes operators have made.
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

    /// Opens a page for whoever sent this head, about one project or else the first that they may see.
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
                "as many consoles are open on this node as may be: close one, or open that of another node",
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

    /// With an operator's token; without any where the configuration lets everybody look on.
    fn let_in(&self, headers: HeaderMap, extensions: Extensions) -> Result<Request<()>, Status> {
        let Inner { admin, door, .. } = &*self.0;
        let onlooker = admin.shared.access.auth.onlooker().filter(|_| auth::bearer(&headers).is_none());
        let mut request = Request::from_parts(MetadataMap::from_headers(headers), extensions, ());
        let Some(onlooker) = onlooker else {
            // Over HTTP, who is not known is told apart from who may not.
            let known = door.clone().call(request);
            return known.map_err(|status| match status.code() {
                Code::PermissionDenied => Status::unauthenticated(status.message()),
                _ => status,
            });
        };
        request.extensions_mut().insert(onlooker.clone());
        Ok(request)
    }

    /// The cluster, as it was so long ago at most.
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
    /// Waits for the next look, which comes once a second at least, and tells what it brought. `None`: the node stops. After
    /// an error, e.g. because the token was revoked, the page is to be closed.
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
        // Pages look at moments of their own, and find what another one has just asked.
        let (cluster, in_project) = tokio::join!(self.console.look(&self.caller, interval / 2), in_project);
        let mut messages = vec![
            Message { about: "cluster", told: self.caller.cluster_told(&cluster) },
            Message { about: "projects", told: self.caller.projects_told() },
        ];
        if let (Some((name, _)), Some(look)) = (&self.project, in_project) {
            messages.push(Message { about: "project", told: self.caller.project_told(name, look.served) });
            messages.extend(told::events(look.message));
        }
        messages.retain(|message| self.is_news(message));
        Ok(messages)
    }

    /// Waits for the next look, and answers after how long the one after it is due.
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

    /// Whether it says something else than the last one about the same.
    fn is_news(&mut self, message: &Message) -> bool {
        let Message { about, told } = message;
        matches!(*about, "cluster" | "events") || self.told.insert(about, told.clone()).as_ref() != Some(told)
    }
}
