//! `action=stop`: an alert stops a flag, with or without a rollout. No alert resumes one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use meridian_api::views;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{Edit, HistoryRequest, Objects, WriteRequest};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::alert::Alert;
use crate::console::Session;

/// A stop waits no longer for the history.
const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct Flag {
    pub(super) project: String,
    pub(super) environment: String,
    pub(super) id: String,
    pub(super) value: Option<String>,
}

pub(super) async fn stop(session: &Session, flag: Flag, alert: Alert) -> Result<Value, Status> {
    let environment = format!("{}/{}", flag.project, flag.environment);
    send(session, flag, alert).await.inspect_err(|status| {
        // The sender repeats the webhook after other failures. It only logs a refusal, and nobody reads that log.
        if !matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted) {
            tracing::error!(environment, reason = status.message(), "the stop of an alert was refused");
            session.caller.writes().interventions().refused_stops.fetch_add(1, Ordering::Relaxed);
        }
    })
}

async fn send(session: &Session, flag: Flag, alert: Alert) -> Result<Value, Status> {
    // Senders repeat an alert until it is resolved, which may be long after the correction.
    if let Some(began_ms) = alert.began_ms
        && last_resume_ms(session, &flag).await.is_some_and(|resumed_ms| began_ms < resumed_ms)
    {
        return Ok(json!({ "ignored": "the alert began before the flag was resumed" }));
    }
    let mut edit = Edit::default();
    edit.id = flag.id;
    edit.active = Some(false);
    edit.value = flag.value;
    let mut objects = Objects::default();
    objects.edits = vec![edit];
    let mut asked = WriteRequest::default();
    asked.project = flag.project;
    asked.environment = flag.environment;
    asked.request_id = uuid::Uuid::new_v4().to_string();
    asked.what = Some(What::Objects(objects));
    let options = asked.options.get_or_insert_default();
    options.reason = alert.reason;
    options.automatic = true;
    let written = session.write(asked.clone()).await?;
    Ok(json!(views::ChangedObjects::new(&asked, written)))
}

/// When the flag went on again after it had gone off. `None` if it is off, or if this node cannot tell.
async fn last_resume_ms(session: &Session, flag: &Flag) -> Option<u64> {
    let mut asked = HistoryRequest::default();
    asked.project.clone_from(&flag.project);
    asked.environment.clone_from(&flag.environment);
    asked.object.clone_from(&flag.id);
    let entries =
        tokio::time::timeout(PATIENCE, session.call(AdminV2::history, asked)).await.ok()?.ok()?.entries;
    let mut switches = entries.into_iter().filter(|entry| ["on", "off"].contains(&entry.change.as_str()));
    let resume = switches.next().filter(|last| last.change == "on")?;
    switches.next().and(resume.release).map(|release| release.time_ms)
}
