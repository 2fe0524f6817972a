//! `action=pass`: an alert that fires while a flag is healthy serves as the check of its ramp. A dead monitor then halts the ramp.

use meridian_model::pin::names;
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::{AmendRequest, PassRamp};
use meridian_serve::grpc::lookup;
use serde_json::{Value, json};
use tonic::Status;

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
    let Some(pass) = found else { return Ok(json!({ "ignored": "no ramp of this flag needs this check" })) };
    let answer = json!({ "passed": pass.number, "has_baked": pass.has_baked });
    let mut asked = AmendRequest::default();
    asked.project = project;
    asked.environment = environment;
    asked.request_id = uuid::Uuid::new_v4().to_string();
    asked.amendment = Some(Amendment::PassRamp(pass));
    session.amend(asked).await?;
    Ok(answer)
}
