//! Answers the calls that an agent sends on its stream. Each is charged like a call of its own.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use axum::body::Body;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use meridian_proto::relay::agent_call::Request;
use meridian_proto::relay::{AgentAnswer, AgentCall, FollowRequest, FollowResponse, ProveResponse};
use meridian_ratelimit::request::Purpose;
use tonic::Status;

use crate::admission::{BytePermit, Class, Entry};
use crate::grpc::bodies::read_up_to;
use crate::grpc::{
    Caller, FrameStream, GrpcFrame, MAX_SDK_REQUEST_BYTES, PREFIX_BYTES, SharedFields, decode, edge,
};
use crate::listener::duplex::{Duplex, KeptOpen};
use crate::reads::access::{Access, Reader};
use crate::reads::agents::Agent;

/// An agent has a proof, a read barrier and a report under way. Further calls wait in the connection.
const MAX_CONCURRENT_CALLS: usize = 4;

pub(super) struct Calls {
    body: tonic::body::Body,
    unread: Vec<u8>,
}

pub(super) struct Responder {
    access: Arc<Access>,
    reader: Reader,
    from: SocketAddr,
    /// Weak, because the agent's clients end with its stream, and not with its last call.
    agent: Weak<Agent>,
    _kept_open: Option<KeptOpen>,
}

impl Calls {
    pub(super) fn new(body: Body) -> Self {
        Self { body: tonic::body::Body::new(body), unread: Vec::new() }
    }

    pub(super) async fn first(&mut self) -> Result<FollowRequest, Status> {
        match self.next().await?.and_then(|call| call.request) {
            Some(Request::Follow(request)) => Ok(request),
            Some(Request::Prove(_) | Request::ReportClients(_)) | None => {
                Err(Status::invalid_argument("the stream must begin with `follow`"))
            }
        }
    }

    /// `None` once the agent has ended or lost its side of the stream.
    async fn next(&mut self) -> Result<Option<AgentCall>, Status> {
        if !self.fill(PREFIX_BYTES).await {
            return Ok(None);
        }
        let [_, length @ ..] = *self.unread.first_chunk::<PREFIX_BYTES>().expect("it was just filled");
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_SDK_REQUEST_BYTES {
            let text = format!("the message is too large: send {MAX_SDK_REQUEST_BYTES} bytes at most");
            return Err(Status::out_of_range(text));
        }
        if !self.fill(PREFIX_BYTES + length).await {
            return Ok(None);
        }
        decode(self.unread.drain(..PREFIX_BYTES + length).collect()).map(Some)
    }

    async fn fill(&mut self, length: usize) -> bool {
        read_up_to(length, &mut self.body, &mut self.unread).await.is_ok() && self.unread.len() >= length
    }
}

impl Responder {
    pub(super) fn new(caller: &Caller<'_>, reader: &Reader, agent: &Arc<Agent>) -> Arc<Self> {
        Arc::new(Self {
            access: caller.access.clone(),
            reader: reader.clone(),
            from: caller.from,
            agent: Arc::downgrade(agent),
            _kept_open: caller.extensions.get().map(Duplex::keep_open),
        })
    }

    pub(super) fn answer_all(self: Arc<Self>, calls: Calls) -> FrameStream {
        let calls = stream::try_unfold(calls, |mut calls| async move {
            Ok::<_, Status>(calls.next().await?.map(|call| (call, calls)))
        });
        let answers = calls.map_ok(move |call| {
            // A task, because an agent that does not read must not stall a barrier that other readers share.
            let task = tokio::spawn(self.clone().answer(call));
            async move { task.await.map_err(|_| Status::unavailable("the call was interrupted")) }
        });
        answers.try_buffer_unordered(MAX_CONCURRENT_CALLS).boxed()
    }

    async fn answer(self: Arc<Self>, AgentCall { id, request }: AgentCall) -> GrpcFrame {
        let answer = match self.handle(request).await {
            Ok(proof) => AgentAnswer { id, error: None, proof },
            Err(status) => AgentAnswer { id, error: Some(status.message().to_owned()), proof: None },
        };
        let message = FollowResponse { answer: Some(answer), ..FollowResponse::default() };
        GrpcFrame::new(&message, SharedFields::default(), BytePermit::default())
    }

    async fn handle(&self, request: Option<Request>) -> Result<Option<ProveResponse>, Status> {
        let Self { access, reader, from, .. } = self;
        let entry = Entry::new(from.ip(), Class::Edge);
        let charged = access.charge(&entry, reader, Purpose::Other, Some(*from)).wait().await;
        charged.map_err(|refused| meridian_ratelimit::grpc::status(&refused))?;
        let agent = || self.agent.upgrade().ok_or_else(|| Status::unavailable("the stream has ended"));
        match request {
            Some(Request::Prove(request)) => {
                let proof = edge::proof(&*access.replica, request.confirm).await?;
                agent()?.proofs.send_replace(());
                Ok(Some(proof))
            }
            Some(Request::ReportClients(report)) => {
                let (visible, _) = access.look_now(reader, 0).await?;
                agent()?.take_report(&report, reader, &visible, access);
                Ok(None)
            }
            Some(Request::Follow(_)) | None => {
                Err(Status::unimplemented("this node does not know that call"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use prost::Message as _;
    use tonic::Code;

    use super::*;

    fn framed(id: u64) -> Vec<u8> {
        let message = AgentCall { id, request: None }.encode_to_vec();
        [vec![0, 0, 0, 0, message.len() as u8], message].concat()
    }

    #[tokio::test]
    async fn agent_calls_survive_any_split_into_frames() {
        let bytes = [framed(1), framed(0), framed(300), vec![0, 0, 0, 0, 9, 1]].concat();
        for size in 1..=bytes.len() {
            let frames: Vec<_> = bytes.chunks(size).map(|frame| Ok::<_, Status>(frame.to_vec())).collect();
            let mut calls = Calls::new(Body::from_stream(stream::iter(frames)));
            for expected in [Some(1), Some(0), Some(300), None] {
                assert_eq!(calls.next().await.unwrap().map(|call| call.id), expected, "{size}");
            }
        }
    }

    #[tokio::test]
    async fn agent_stream_refuses_a_bad_first_message() {
        for (bytes, code) in [
            (vec![], Code::InvalidArgument),
            (framed(1), Code::InvalidArgument),
            (vec![0, 0, 0, 0, 1, 0xff], Code::InvalidArgument),
            (vec![0, 0xff, 0, 0, 0], Code::OutOfRange),
        ] {
            assert_eq!(Calls::new(bytes.into()).first().await.unwrap_err().code(), code);
        }
    }
}
