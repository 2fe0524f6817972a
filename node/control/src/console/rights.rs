//! Tells the page who its operator is, and what they may do where. The handlers still check each request.

use meridian_flags::rules;
use meridian_model::{EnvironmentRef, Format, Name, Role};
use serde_json::{Value, json};
use tonic::Status;

use super::Session;

impl Session {
    pub fn describe(&self) -> Result<Value, Status> {
        let (caller, token) = (&self.caller, self.caller.operator.token());
        let directory = &caller.view()?.directory;
        let environment = |at: &EnvironmentRef| {
            let may_publish = token.may_in(Role::Publisher, at);
            json!({
                "name": at.environment.as_str(),
                "needs_approvals": directory.needs_approvals(at),
                "may_publish": may_publish,
                "may_override": may_publish && !caller.operator.is_policy_only(),
                "may_approve": may_publish && caller.is_approver(at),
                "may_administer": token.may_in(Role::Admin, at),
            })
        };
        let project = |name: &Name| {
            let visible =
                directory.environments_of(name).map(|(at, _)| at).filter(|at| caller.sees_environment(at));
            json!({
                "name": name.as_str(),
                "may_administer": token.may(Role::Admin, Some(name)),
                "environments": visible.map(environment).collect::<Value>(),
            })
        };
        let projects = directory.projects().map(|(name, _)| name).filter(|name| caller.sees_within(name));
        let formats = Format::ALL.into_iter().filter_map(|format| {
            Some(json!({ "name": format.as_str(), "title": format.description(), "form": rules::abilities(format)? }))
        });
        let opaque = Format::KNOWN.iter().filter(|format| format.is_opaque()).map(|format| format.as_str());
        Ok(json!({
            "operator": token.name,
            "principal": token.principal(),
            "may_administer": token.may(Role::Admin, None),
            "projects": projects.map(project).collect::<Value>(),
            "formats": formats.collect::<Value>(),
            "opaque_formats": opaque.collect::<Value>(),
        }))
    }
}
