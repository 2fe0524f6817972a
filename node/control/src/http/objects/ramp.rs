//! Turns the `ramp` of a request into the write that `meridian flag ramp` sends.

use meridian_api::ramp::{Ramped, Share, Users, are_rising};
use meridian_proto::admin::ListObjectsRequest;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{DescribeObjectsRequest, Edit, Mode, Objects, WriteRequest};
use serde::Deserialize;
use serde_json::Value;
use tonic::Status;

use crate::console::Session;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Ramp {
    id: String,
    steps: Vec<f64>,
    bake_ms: u64,
    check: Option<String>,
    users: Users,
}

impl Ramp {
    /// Plans on the version that the write is based on, so that it has the steps which its dry run has shown.
    pub(super) async fn plan(self, session: &Session, write: &mut WriteRequest) -> Result<(), Status> {
        let Self { id, steps, bake_ms, check, users } = self;
        if !are_rising(&steps) || bake_ms == 0 {
            return Err(Status::invalid_argument(
                "a ramp needs a bake time, and percentages that are above 0 and rise, such as 1, 10, 50, 100",
            ));
        }
        let (version, rules) = read(session, write, &id).await?;
        let refusal = |why: String| Status::failed_precondition(format!("{id} {why}"));
        let share =
            Share::of(&rules, users).map_err(|why| refusal(format!("cannot be ramped, because {why}")))?;
        let percent = share.percent();
        if rules["state"] != "active" {
            return Err(refusal("is off or stopped, and a ramp never switches a flag on".to_owned()));
        } else if steps.iter().all(|step| *step <= percent) {
            return Err(refusal(match share.condition() {
                Some(condition) => format!(
                    "is at {percent} % already if {condition}: to reach more users, ramp everyone whom its rules do not cover"
                ),
                None => format!("is at {percent} % already, so no step would raise it"),
            }));
        }
        let ramped = Ramped { id: &id, rules: &rules, share };
        let check = check.filter(|name| !name.is_empty());
        let plan = ramped.plan(&steps, bake_ms, check).map_err(|why| refusal(why.to_string()))?;
        let stop = session.write(trial_stop(write, &id)).await?;
        ramped.must_be_stoppable(&stop).map_err(|why| refusal(why.to_string()))?;
        write.what = Some(What::Objects(plan.first));
        let options = write.options.get_or_insert_default();
        (options.timing, options.based_on) = (Some(plan.timing), version);
        Ok(())
    }
}

/// The rules of the flag, with their version.
async fn read(session: &Session, write: &WriteRequest, id: &str) -> Result<(u64, Value), Status> {
    let (project, environment) = (write.project.clone(), write.environment.clone());
    let version = write.options.as_ref().map_or(0, |options| options.based_on);
    let mut asked = DescribeObjectsRequest::default();
    asked.base = Some(ListObjectsRequest { project, environment, version, ..Default::default() });
    id.clone_into(&mut asked.id);
    let mut described = session.call(AdminV2::describe_objects, asked).await?;
    let release = described.base.and_then(|listed| listed.release).unwrap_or_default();
    let rules = described.additions.pop().unwrap_or_default().rules;
    Ok((release.version, serde_json::from_slice(&rules).unwrap_or_default()))
}

fn trial_stop(write: &WriteRequest, id: &str) -> WriteRequest {
    let mut stop = Edit::default();
    (stop.id, stop.active) = (id.to_owned(), Some(false));
    let mut objects = Objects::default();
    objects.edits = vec![stop];
    let mut trial = WriteRequest::default();
    (trial.project, trial.environment) = (write.project.clone(), write.environment.clone());
    trial.what = Some(What::Objects(objects));
    let options = trial.options.get_or_insert_default();
    options.set_mode(Mode::DryRun);
    (options.reason, options.automatic) = ("dry run".to_owned(), true);
    trial
}
