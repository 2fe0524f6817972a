//! `statsig_forward_proxy.StatsigForwardProxy`: what Statsig's own SDKs speak, unmodified.
//!
//! The SDK key is in the message. The SDKs look at no status code, only wait and come back, so a refusal is cheap
//! and says for people what it is. What they are sensitive to is the first message: a stream always begins with one,
//! and a client that holds nothing never hears "no updates", which it would take for success without values.
//!
//! Only an environment without any release gives the empty project, so that applications start at once, with defaults. One
//! whose release is in another format refuses a client that holds nothing, and has no updates for one that holds values.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Response;
use bytes::Bytes;
use meridian_model::{EnvironmentRef, Format};
use meridian_proto::statsig::config_spec_request::ApiVersion;
use meridian_proto::statsig::{ConfigSpecRequest, ConfigSpecResponse};
use meridian_replication::reads::catalog::{Served, View};
use tonic::Status;

use super::access::{Access, Call, Caller, Reader};
use super::replies::{Messages, Reply, Tail};
use super::status;
use super::watch::{self, Feed};
use crate::reads::consistency::Demand;
use crate::reads::freshness::Stamp;
use crate::render::cache::Renderings;
use crate::render::coding::Coding;
use crate::render::statsig::{EMPTY, EMPTY_TIME_MS, NO_UPDATES};

/// Silence after which a stream says that there is nothing new: proxies on the way close what looks dead.
const SILENCE: Duration = Duration::from_secs(30);

/// Longest text that clients take: their limit is that of messages, and there is more in one.
const SPEC_BYTES: usize = super::ANSWER_BYTES - 1_024;

/// Number of `spec` in an answer.
const SPEC_FIELD: u32 = 1;

/// Serves Statsig's SDKs.
pub(super) struct Statsig<'a>(pub(super) &'a Arc<Access>);

impl Statsig<'_> {
    pub(super) async fn get_config_spec(
        &self,
        caller: &Caller<'_>,
        asked: ConfigSpecRequest,
    ) -> Result<Response<Reply>, Status> {
        let (reader, demand) = self.admit(caller, Call::Read, &asked).await?;
        let feed = self.feed(&asked, reader.environment.clone());
        watch::first(self.0, &reader, &demand, feed).await
    }

    pub(super) async fn stream_config_spec(
        &self,
        caller: &Caller<'_>,
        asked: ConfigSpecRequest,
    ) -> Result<Response<Messages>, Status> {
        let (reader, demand) = self.admit(caller, Call::Stream, &asked).await?;
        let feed = self.feed(&asked, reader.environment.clone());
        watch::follow(self.0, caller, reader, &demand, feed).await
    }

    /// What the protocol has no room for, demands, travels in the metadata.
    async fn admit(
        &self,
        caller: &Caller<'_>,
        call: Call,
        asked: &ConfigSpecRequest,
    ) -> Result<(Reader, Demand), Status> {
        check_version(asked)?;
        let demand = Demand::from_headers(caller.headers).map_err(|error| status::malformed(&error))?;
        let reader = self.0.admit(caller, &demand, || self.0.by_key(call, &asked.sdk_key)).await?;
        Ok((reader, demand))
    }

    fn feed(&self, asked: &ConfigSpecRequest, environment: EnvironmentRef) -> StatsigFeed {
        let position = Position::new(asked.since_time.unwrap_or(0));
        StatsigFeed { renderings: self.0.renderings.clone(), environment, position }
    }
}

/// Only version 2 of the document is served; every SDK that streams asks for it.
fn check_version(asked: &ConfigSpecRequest) -> Result<(), Status> {
    match asked.version() {
        ApiVersion::V2 => Ok(()),
        ApiVersion::NoVersion | ApiVersion::V1 => Err(Status::invalid_argument(
            "only version 2 of the config spec is served: ask for `version: v2`",
        )),
    }
}

struct StatsigFeed {
    renderings: Renderings,
    environment: EnvironmentRef,
    position: Position,
}

impl Feed for StatsigFeed {
    type Message = ConfigSpecResponse;
    type Document = Tail;
    type Error = Status;

    fn weigh(&self, view: &View) -> u64 {
        let newer = self.served(view).filter(|served| served.release.time_ms > self.position.held_ms);
        newer.map_or(0, |served| served.document.size_bytes)
    }

    async fn next(&mut self, view: &View, _: &Stamp) -> Result<Option<(ConfigSpecResponse, Tail)>, Status> {
        let served = self.served(view);
        let spec = match (self.position.step(served.map(|served| served.release.time_ms)), served) {
            (Step::Wait, _) => return Ok(None),
            (Step::NoUpdates, _) => Bytes::from_static(NO_UPDATES.as_bytes()),
            (Step::Send, Some(served)) => self.text(served).await?,
            (Step::Send, None) => self.empty(view)?,
        };
        Ok(Some((self.response(String::new()), Tail::plain(SPEC_FIELD, spec))))
    }

    fn silence(&self) -> Option<Duration> {
        Some(SILENCE)
    }

    fn nothing_new(&self, _: &Stamp) -> Option<ConfigSpecResponse> {
        Some(self.response(NO_UPDATES.to_owned()))
    }
}

impl StatsigFeed {
    fn served<'a>(&self, view: &'a View) -> Option<&'a Served> {
        let served = view.served(&self.environment)?;
        (served.release.format == Format::Statsig).then_some(&**served)
    }

    fn empty(&self, view: &View) -> Result<Bytes, Status> {
        let at = &self.environment;
        match view.directory.is_published(at) {
            false => Ok(Bytes::from_static(EMPTY.as_bytes())),
            true => Err(Status::failed_precondition(format!(
                "what {at} serves here is not a Statsig project: publish one with `--format statsig`"
            ))),
        }
    }

    async fn text(&self, served: &Served) -> Result<Bytes, Status> {
        let text = self.renderings.statsig(served, Coding::Identity).await;
        let text = text.map_err(|error| status::rendering(&error))?;
        let text = text.ok_or_else(|| Status::internal("the release is not a statsig project"))?;
        if text.len() > SPEC_BYTES {
            return Err(Status::out_of_range(format!(
                "the project is {} bytes as statsig sdks read it, which take {SPEC_BYTES} at most",
                text.len()
            )));
        }
        Ok(text)
    }

    fn response(&self, spec: String) -> ConfigSpecResponse {
        ConfigSpecResponse { spec, last_updated: self.position.newest_ms, zstd_dict_id: None }
    }
}

/// Where a client stands, by the `time` of the documents. What it is sent only ever rises.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// Of the document that the client holds; 0 for none.
    held_ms: u64,
    /// Of the newest document that this node serves, or would if it had none.
    newest_ms: u64,
    begun: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Send,
    NoUpdates,
    Wait,
}

impl Position {
    fn new(held_ms: u64) -> Self {
        Self { held_ms, newest_ms: held_ms, begun: false }
    }

    /// What a stream does when the release of this time is served. Where there is none, the empty project stands for
    /// it: its time is below that of any release, so only a client that holds nothing is sent it.
    fn step(&mut self, served_ms: Option<u64>) -> Step {
        let first = !std::mem::replace(&mut self.begun, true);
        self.newest_ms = served_ms.unwrap_or(EMPTY_TIME_MS);
        if self.newest_ms > self.held_ms {
            self.held_ms = self.newest_ms;
            return Step::Send;
        }
        if first { Step::NoUpdates } else { Step::Wait }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_begins_with_a_message_and_never_goes_back() {
        use Step::{NoUpdates, Send, Wait};
        let check = |since_ms: u64, served_ms: &[Option<u64>], expected: &[(Step, u64)]| {
            let mut position = Position::new(since_ms);
            let steps: Vec<_> =
                served_ms.iter().map(|time_ms| (position.step(*time_ms), position.newest_ms)).collect();
            assert_eq!(steps, expected, "since {since_ms}: {served_ms:?}");
        };
        check(0, &[Some(70), Some(70), Some(80)], &[(Send, 70), (Wait, 70), (Send, 80)]);
        check(70, &[Some(70), Some(80)], &[(NoUpdates, 70), (Send, 80)]);
        check(90, &[Some(70), Some(80), Some(91)], &[(NoUpdates, 70), (Wait, 80), (Send, 91)]);
        // Nothing published: the empty project, once, to a client that holds nothing.
        check(0, &[None, None, Some(70)], &[(Send, 1), (Wait, 1), (Send, 70)]);
        check(1, &[None, Some(70)], &[(NoUpdates, 1), (Send, 70)]);
        check(70, &[None, Some(80), None], &[(NoUpdates, 1), (Send, 80), (Wait, 1)]);
    }

    #[test]
    fn only_version_2_is_served() {
        for (version, served) in
            [(None, false), (Some(0), false), (Some(1), false), (Some(2), true), (Some(3), false)]
        {
            let asked = ConfigSpecRequest { version, ..Default::default() };
            assert_eq!(check_version(&asked).is_ok(), served, "{version:?}");
        }
    }
}
