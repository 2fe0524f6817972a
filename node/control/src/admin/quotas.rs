//! Quota overrides of projects and keys.

use meridian_model::quota::{QuotaOverride, QuotaTarget};
use meridian_model::state::Directory;
use meridian_model::{KeyId, Mutation};
use meridian_proto::admin::{
    self, ListLimitsResponse, SetLimitRequest, SetLimitResponse, limit, set_limit_request,
};
use meridian_ratelimit::Quota;
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;

pub(super) async fn set_limit(caller: &Caller, request: SetLimitRequest) -> Result<SetLimitResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let target = match &request.target {
        Some(set_limit_request::Target::Project(name)) => {
            QuotaTarget::Project(lookup::name("project", name)?)
        }
        Some(set_limit_request::Target::Key(id)) => QuotaTarget::Key(lookup::id(id)?),
        None => return Err(Status::invalid_argument("no target is named: name a project or a key")),
    };
    let quota = request.quota.map(parse).transpose()?;
    change.commit(Mutation::SetQuota { target: target.clone(), quota }).await?;
    let view = caller.handle().catalog().view();
    Ok(SetLimitResponse { limit: Some(to_proto(&view.directory, &target, quota)) })
}

pub(super) fn list_limits(caller: &Caller) -> Result<ListLimitsResponse, Status> {
    let view = caller.view()?;
    let limits = view.directory.quotas().filter(|(target, _)| match target {
        QuotaTarget::Project(name) => caller.sees(name),
        QuotaTarget::Key(id) => {
            view.directory.key_by_id(*id).is_some_and(|key| caller.sees_environment(&key.environment))
        }
    });
    let limits = limits.map(|(target, quota)| to_proto(&view.directory, target, Some(quota))).collect();
    let common = caller.access().admission.config();
    let [total, peer, project, key] =
        [common.total, common.peer, common.project, common.key].map(|quota| quota.map(common_quota));
    Ok(ListLimitsResponse { limits, total, peer, project, key })
}

/// Validates a quota for the limiter, and converts it to the state's thousandths.
fn parse(request: admin::Quota) -> Result<QuotaOverride, Status> {
    let refused = |error: &dyn std::fmt::Display| Status::invalid_argument(format!("quota: {error}"));
    let sensible = Quota::new(request.requests_per_second, request.burst.into());
    sensible.map_err(|error| refused(&error))?;
    QuotaOverride::new(request.requests_per_second, request.burst).map_err(|error| refused(&error))
}

pub(super) fn to_proto(
    directory: &Directory,
    target: &QuotaTarget,
    quota: Option<QuotaOverride>,
) -> admin::Limit {
    let environment = |id: &KeyId| Some(directory.key_by_id(*id)?.environment.to_string());
    let (target, environment) = match target {
        QuotaTarget::Project(name) => (limit::Target::Project(name.to_string()), None),
        QuotaTarget::Key(id) => (limit::Target::Key(id.to_string()), environment(id)),
    };
    let quota = quota
        .map(|quota| admin::Quota { requests_per_second: quota.requests_per_second(), burst: quota.burst });
    admin::Limit { target: Some(target), quota, environment: environment.unwrap_or_default() }
}

fn common_quota(quota: Quota) -> admin::Quota {
    admin::Quota { requests_per_second: quota.rate_per_s(), burst: quota.burst() }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn quota_out_of_range_is_refused() {
        for (rate, burst, expected) in [
            (100.0, 200, Some(100_000)),
            (0.001, 1, Some(1)),
            (0.0015, 1, Some(2)),
            (1e6, 1_000_000, Some(1_000_000_000)),
            (-1.0, 10, None),
            (0.0, 10, None),
            (-0.0, 10, None),
            (f64::NAN, 10, None),
            (f64::INFINITY, 10, None),
            (f64::NEG_INFINITY, 10, None),
            (f64::MIN_POSITIVE, 10, None),
            (1e6 + 0.1, 10, None),
            (f64::MAX, 10, None),
            (10.0, 0, None),
            (10.0, 1_000_001, None),
            (10.0, u32::MAX, None),
            // The bucket would take more than a day to fill.
            (0.001, 87, None),
        ] {
            let quota = parse(admin::Quota { requests_per_second: rate, burst });
            let quota = quota.map(|quota| quota.requests_per_1000_s).map_err(|status| status.code());
            assert_eq!(quota, expected.ok_or(Code::InvalidArgument), "{rate}/s, burst {burst}");
        }
    }
}
