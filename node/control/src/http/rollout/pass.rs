//! `action=pass`: an alert that fires while a flag is healthy serves as the check of its ramp. A dead monitor then halts the ramp.

use meridian_model::pin::names;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::admin::ListRolloutsRequest;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::arrival::Verdict;
use meridian_proto::admin_v2::{AmendRequest, DescribeRolloutsRequest, PassRamp};
use meridian_serve::grpc::lookup;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::console::Session;

pub(super) struct Pass {
    pub(super) check: String,
    pub(super) id: String,
}

pub(super) async fn pass(
    session: &Session,
    project: String,
    environment: String,
    Pass { check, id }: Pass,
) -> Result<Value, Status> {
    let at = lookup::environment_name(&project, &environment)?;
    let view = session.caller.view()?;
    let found = view.directory.queue(&at).find_map(|(number, change)| {
        let ramp = change.plan.ramp.as_ref().filter(|ramp| ramp.check.as_ref() == Some(&check))?;
        let mut pass = PassRamp::default();
        pass.number = number;
        pass.steps_done = change.plan.steps_done;
        pass.has_baked = ramp.bake_left_s(view.directory.ticks()) == Some(0);
        change.objects.iter().any(|object| names(&id, &object.id)).then_some(pass)
    });
    // The alert also fires between ramps.
    let ignored = json!({ "ignored": "no ramp of this flag needs this check" });
    let Some(mut pass) = found else { return Ok(ignored) };
    // A check says nothing about a percentage that a region lacks, or that clients reject.
    let newest = view.directory.environment(&at).map_or(0, |found| found.head);
    pass.has_baked = pass.has_baked && has_arrived(session, &at, newest).await?;
    let answer = json!({ "passed": pass.number, "has_baked": pass.has_baked });
    let mut asked = AmendRequest::default();
    asked.project = project;
    asked.environment = environment;
    asked.request_id = uuid::Uuid::new_v4().to_string();
    asked.amendment = Some(Amendment::PassRamp(pass));
    match session.amend(asked).await {
        // The ramp has ended meanwhile.
        Err(status) if status.code() == Code::NotFound => Ok(ignored),
        amended => amended.map(|()| answer),
    }
}

async fn has_arrived(session: &Session, at: &EnvironmentRef, version: Version) -> Result<bool, Status> {
    let (project, environment) = (at.project.to_string(), at.environment.to_string());
    let mut asked = DescribeRolloutsRequest::default();
    asked.base = Some(ListRolloutsRequest { project, environment, running: false, version });
    let described = session.call(AdminV2::describe_rollouts, asked).await?;
    Ok(described.arrival.is_some_and(|arrival| arrival.verdict() == Verdict::Reached))
}
