//! The calls that an agent sends on its stream, because a proxy may choose another node for each separate call.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures::channel::mpsc;
use meridian_proto::relay::agent_call::Request as Call;
use meridian_proto::relay::{AgentAnswer, AgentCall, FollowRequest, FollowResponse};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};

use crate::stubs::Stubs;
use crate::sync::lock;

/// An agent has a proof, a read barrier and a report under way. More pile up only if the node does not read.
const MAX_QUEUED: usize = 8;

/// Holds nothing while no stream takes calls. Clones share it.
#[derive(Clone, Default)]
pub(super) struct StreamCalls(Arc<Mutex<Option<Open>>>);

struct Open {
    queue: mpsc::Sender<AgentCall>,
    last_id: u64,
    waiting: HashMap<u64, oneshot::Sender<AgentAnswer>>,
}

impl StreamCalls {
    /// Opens a stream that takes calls.
    pub(super) async fn attach(
        self,
        stubs: Stubs,
        request: Request<FollowRequest>,
    ) -> Result<Response<Streaming<FollowResponse>>, Status> {
        let (mut queue, calls) = mpsc::channel(MAX_QUEUED);
        let (metadata, extensions, message) = request.into_parts();
        queue
            .try_send(AgentCall { id: 0, request: Some(Call::Follow(message)) })
            .expect("the queue is empty");
        let response = stubs.agent().attach(Request::from_parts(metadata, extensions, calls)).await?;
        *lock(&self.0) = Some(Open { queue, last_id: 0, waiting: HashMap::new() });
        Ok(response)
    }

    /// Fails the waiting calls. The node sees the end of a stream only after this.
    pub(super) fn close(&self) {
        *lock(&self.0) = None;
    }

    pub(super) fn is_open(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// The caller sets the timeout.
    pub(super) async fn call(&self, call: Call) -> Result<AgentAnswer, Status> {
        let answer = self.send(call).ok_or_else(|| Status::unavailable("the stream takes no calls"))?;
        match answer.await {
            Ok(AgentAnswer { error: Some(error), .. }) => Err(Status::unavailable(error)),
            Ok(answer) => Ok(answer),
            Err(_) => Err(Status::unavailable("the stream has ended")),
        }
    }

    pub(super) fn answered(&self, answer: AgentAnswer) {
        if let Some(caller) = lock(&self.0).as_mut().and_then(|open| open.waiting.remove(&answer.id)) {
            let _ = caller.send(answer);
        }
    }

    fn send(&self, call: Call) -> Option<oneshot::Receiver<AgentAnswer>> {
        let mut open = lock(&self.0);
        let open = open.as_mut()?;
        open.last_id += 1;
        open.queue.try_send(AgentCall { id: open.last_id, request: Some(call) }).ok()?;
        let (caller, answer) = oneshot::channel();
        open.waiting.retain(|_, caller| !caller.is_closed());
        open.waiting.insert(open.last_id, caller);
        Some(answer)
    }
}
