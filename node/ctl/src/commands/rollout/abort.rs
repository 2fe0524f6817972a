//! `meridian rollout abort`.

use std::io::{self, Write};

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::{FindingView, MetPin, Rollout};
use meridian_client::Client;
use meridian_client::proto::admin;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Abort, Options};
use serde::Serialize;

use super::Step;
use super::take_back::{self, TakeBack};
use super::wait::WaitArgs;
use crate::commands::write;
use crate::findings;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::View;

pub(super) async fn run(client: &Client, step: Step, wait: WaitArgs, output: Output) -> Result<(), Exit> {
    let at = &step.environment;
    let mut abort = Abort::default();
    abort.version = step.version.unwrap_or_default();
    let mut options = Options::default();
    options.reason.clone_from(&step.reason);
    let response = client.write(write::request(at, What::Abort(abort), options, &step.retry)).await?;

    // The abort is committed. A look-up that fails, or finds a later rollout, only shortens the answer.
    let version = response.newest_version;
    let mut seen = take_back::look(client, at, version).await;
    let last = seen.as_mut().and_then(|seen| seen.last_rollout.take());
    let is_this = |last: &admin::Rollout| {
        last.state() == State::Aborted && step.version.is_none_or(|it| it == last.version)
    };
    let (headline, rollout) = match last.filter(|last| is_this(&last.base)).map(Rollout::from) {
        Some(rollout) => (super::status::headline(&rollout), rollout),
        None => {
            let (project, environment) = at.parts();
            let known = admin::Rollout {
                project,
                environment,
                version: step.version.unwrap_or_default(),
                state: State::Aborted.into(),
                reason: step.reason,
                ..Default::default()
            };
            (format!("aborted the rollout of {at}"), DescribedRollout::new(known, None).into())
        }
    };
    let aborted = Aborted {
        headline,
        rollout,
        warnings: response.warnings.into_iter().map(FindingView::from).collect(),
        pins: response.pins.into_iter().map(MetPin::from).collect(),
        arrival: TakeBack::new(at, version, seen),
    };
    wait.show_and_wait(client, at, version, &aborted, output).await
}

#[derive(Serialize)]
struct Aborted {
    #[serde(skip)]
    headline: String,
    #[serde(flatten)]
    rollout: Rollout,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<FindingView>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pins: Vec<MetPin>,
    arrival: TakeBack,
}

impl View for Aborted {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        findings::write(self.warnings.iter().filter(|warning| findings::is_urgent(warning)), to)?;
        writeln!(to, "{}", clean(&self.headline))?;
        findings::write(self.warnings.iter().filter(|warning| !findings::is_urgent(warning)), to)?;
        self.arrival.text(now_ms, to)
    }
}
