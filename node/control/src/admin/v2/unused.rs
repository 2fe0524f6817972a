//! Tells which flags SDKs have used in a period, and which have given everybody one value throughout it.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_flags::objects::Index;
use meridian_flags::rules;
use meridian_model::{SdkKey, Version};
use meridian_proto::admin_v2::{DescribeUseRequest, DescribeUseResponse, FlagUse, UseVerdict};
use meridian_serve::adoption::Gathered;
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::objects::{last_changes, newest};
use crate::admin::caller::Caller;
use crate::admin::objects::index;
use crate::status;
use crate::usage::{Evidence, Judged, Verdict, is_flag};

const PAGE: usize = 5_000;

/// After this time, the node compares no further releases, and calls its history short.
const COMPARING_TIME: Duration = Duration::from_secs(1);

pub(super) async fn describe_use(
    caller: &Caller,
    request: DescribeUseRequest,
) -> Result<DescribeUseResponse, Status> {
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let release = newest(caller, &at)?.ok_or_else(|| status::nothing_published(&at))?;
    let (access, view) = (caller.access(), caller.view()?);
    let keeper = access.usage_keeper(caller.handle());
    let (index, gathered) = (index(caller, &release).await?, Box::pin(keeper.gather(&at)).await?);
    let keys: Vec<_> = view.directory.keys_of(&at).cloned().collect();
    let start_ms = meridian_serve::now_ms().saturating_sub(request.period_ms);
    let mut response =
        access.objects.work(move || page(&index, &gathered, &keys, start_ms, &request.after)).await?;

    let steady: BTreeSet<_> =
        response.flags.iter().filter(|it| !it.only_value.is_empty()).map(|it| it.id.clone()).collect();
    let is_wanted = |id: &str| steady.contains(id);
    let last =
        last_changes(caller, &view.directory, &at, &release, is_wanted, steady.len(), COMPARING_TIME).await?;
    let oldest = view.directory.releases(&at, 0..Version::MAX).next();
    let is_covered = !last.is_pending && oldest.is_some_and(|oldest| oldest.time_ms <= start_ms);
    for flag in response.flags.iter_mut().filter(|it| !it.only_value.is_empty()) {
        let changed_ms = last.by_id.get(&*flag.id).map(|change| change.release.time_ms);
        response.has_short_history |= changed_ms.is_none() && !is_covered;
        if !changed_ms.map_or(is_covered, |changed_ms| changed_ms <= start_ms) {
            flag.only_value.clear();
        }
    }
    Ok(response)
}

fn page(
    index: &Index,
    gathered: &Gathered,
    keys: &[SdkKey],
    start_ms: u64,
    after: &str,
) -> DescribeUseResponse {
    let evidence = Evidence::new(index, gathered, keys, start_ms);
    let mut flags: Vec<_> =
        index.objects().iter().filter(|object| is_flag(object) && *object.id > *after).collect();
    flags.sort_by_key(|object| &object.id);
    let mut response = DescribeUseResponse::default();
    response.more = flags.len() > PAGE;
    for object in flags.into_iter().take(PAGE) {
        let Judged { verdict, why, last_used_ms } = evidence.judge(object);
        let mut flag = FlagUse::default();
        flag.set_verdict(match verdict {
            Verdict::Used => UseVerdict::Used,
            Verdict::NotSeen => UseVerdict::NotSeen,
            Verdict::MaybeInPages => UseVerdict::MaybeInPages,
            Verdict::NoEvidence => UseVerdict::Unspecified,
        });
        (flag.id, flag.why, flag.last_used_ms) = (object.id.to_string(), why, last_used_ms);
        flag.only_value = rules::only_value(index, &object.id).unwrap_or_default();
        response.flags.push(flag);
    }
    response
}
