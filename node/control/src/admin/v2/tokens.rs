//! Narrow operator tokens, and the list of the operators of a project.

use meridian_model::Name;
use meridian_model::credential::{Grant, Operator, Role};
use meridian_proto::admin;
use meridian_proto::admin_v2::describe_operators_request::Selection;
use meridian_proto::admin_v2::{
    DescribeOperatorsRequest, DescribeOperatorsResponse, DescribedOperator, IssueTokenRequest,
    IssueTokenResponse,
};
use tonic::Status;

use crate::admin::caller::Caller;
use crate::admin::events::known_project;
use crate::admin::operators::{Renewal, Terms, create_operator, each_operator, sees_token};
use crate::wire;

pub(super) async fn issue_token(
    caller: &Caller,
    request: IssueTokenRequest,
) -> Result<IssueTokenResponse, Status> {
    let mut operator = DescribedOperator::default();
    let renewal = match (request.renewable, request.not_renewable) {
        (true, true) => return Err(Status::invalid_argument("set renewable or not_renewable, not both")),
        (true, false) => Renewal::Holder,
        (false, true) => Renewal::Nobody,
        (false, false) => Renewal::Admin,
    };
    let terms = Terms {
        is_policy_only: request.policy_only,
        approvals: super::wire::parse_approvals(request.approvals()),
        renewal,
    };
    operator.base = create_operator(caller, request.base.unwrap_or_default(), terms).await?.operator;
    operator.not_renewable = renewal != Renewal::Holder
        && operator.base.as_ref().is_some_and(|token| token.expires_at_ms.is_some());
    operator.policy_only = request.policy_only;
    operator.approvals = request.approvals;
    let mut response = IssueTokenResponse::default();
    response.operator = Some(operator);
    Ok(response)
}

#[allow(clippy::unused_async)] // the shape of a call
pub(super) async fn describe_operators(
    caller: &Caller,
    request: DescribeOperatorsRequest,
) -> Result<DescribeOperatorsResponse, Status> {
    let mut response = DescribeOperatorsResponse::default();
    response.operators = match request.selection {
        Some(Selection::Own(true)) => vec![describe(caller.operator.token(), caller.operator.configured())],
        Some(Selection::Project(project)) => {
            let project = known_project(caller, &project)?;
            each_operator(caller, |token, configured| {
                let describe = || {
                    if sees_token(caller, token) {
                        describe(token, configured)
                    } else {
                        describe_in_part(token, configured, &project)
                    }
                };
                [token.role, Role::Reader]
                    .into_iter()
                    .any(|role| token.may_within(role, &project))
                    .then(describe)
            })?
        }
        Some(_) | None => each_operator(caller, |token, configured| {
            sees_token(caller, token).then(|| describe(token, configured))
        })?,
    };
    Ok(response)
}

pub(in crate::admin) fn describe(token: &Operator, configured: bool) -> DescribedOperator {
    let mut described = DescribedOperator::default();
    described.base = Some(wire::operator(token, configured));
    described.policy_only = token.narrowing.is_policy_only;
    described.set_approvals(super::wire::approvals(token.narrowing.approvals));
    described.not_renewable = token.keeps_end;
    described.reads = match token.reading() {
        None => Vec::new(),
        Some(reading) if reading.projects.is_empty() => vec!["*".to_owned()],
        Some(reading) => reading.scopes().iter().map(ToString::to_string).collect(),
    };
    described
}

/// Leaves out the names of other projects, and the start of the secret.
fn describe_in_part(token: &Operator, configured: bool, project: &Name) -> DescribedOperator {
    let admin::Operator { id, name, role, .. } = wire::operator(token, configured);
    let only_reading = if token.may_within(token.role, project) { None } else { token.reading() };
    let role = only_reading.map_or(role, |reading| wire::role(reading.role).into());
    let scopes = only_reading.map_or_else(|| token.scopes(), Grant::scopes);
    let scopes = scopes.into_iter().filter(|scope| scope.project() == project);
    let projects = scopes.map(|scope| scope.to_string()).collect();
    let mut described = describe(token, configured);
    described.base = Some(admin::Operator { id, name, role, projects, configured, ..Default::default() });
    described.policy_only &= only_reading.is_none();
    if only_reading.is_some() {
        described.approvals = 0;
    }
    described.reads.clear();
    described.is_partial = true;
    described
}
