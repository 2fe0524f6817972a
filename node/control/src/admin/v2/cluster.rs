//! The edges, the traffic, the credentials that expire soon and the flags that nodes cannot evaluate, for
//! `meridian status`, `meridian doctor` and `meridian limit show`.

use std::cmp::Reverse;
use std::time::Duration;

use meridian_model::credential::Operator;
use meridian_model::{EnvironmentRef, Name, Role};
use meridian_proto::admin::GetLastUseRequest;
use meridian_proto::admin_v2::{
    DescribeClusterRequest, DescribeClusterResponse, ExpiringCredential, Faults, VoterSettings,
};
use meridian_replication::NodeStatus;
use meridian_serve::now_ms;
use meridian_serve::reviews::{Pending, Summary, has_readers};
use meridian_serve::tls::validity::{SOON, warning_time};
use tokio::time::Instant;
use tonic::Status;

use super::unstoppable;
use crate::admin::caller::Caller;
use crate::admin::last_use::get_last_use;
use crate::admin::objects::stored_document;
use crate::admin::operators::sees_token;
use crate::admin::traffic::visible_traffic;
use crate::rollout::Survey;

/// Keeps a response below 200 KB.
const MAX_EDGES: usize = 1_000;

/// The members are asked for the last use of this many credentials: those that expire first.
const MAX_ASKED: usize = 1_000;

/// Fits on a screen.
const MAX_EXPIRING: usize = 20;
const MAX_FAULTY: usize = 20;

/// For the documents that this node has not reviewed yet. `meridian status` waits 2 s for the whole answer.
const REVIEWING_TIME: Duration = Duration::from_millis(500);

/// A token that lives no longer is made for one job or one sitting, so its end is intended.
const MAX_SHORT_LIFE: Duration = Duration::from_secs(86_400);

/// Works on a node that is not ready too, as the cluster's status does.
pub(super) async fn describe_cluster(
    caller: &Caller,
    request: DescribeClusterRequest,
) -> Result<DescribeClusterResponse, Status> {
    let mut expiring = expiring(caller, now_ms());
    let mut response = DescribeClusterResponse::default();
    response.cluster_id = caller.handle().cluster_id().to_owned();
    response.expiring_count = expiring.len() as u32;
    expiring.sort_by_key(|credential| credential.expires_at_ms);
    expiring.truncate(MAX_ASKED);
    let (survey, (), ()) = tokio::join!(
        Survey::of_traffic(caller.handle()),
        add_last_use(caller, &mut expiring),
        add_faults(caller, &mut response)
    );
    if request.with_settings {
        caller.has(Role::Reader, None)?;
        response.voters = voter_settings(caller).await;
        response.retired_nodes = caller.handle().catalog().view().directory.fleet().retired().collect();
    }
    if request.count_unstoppable {
        response.unstoppable = Some(unstoppable::count(caller).await);
    }
    expiring.sort_by_key(|credential| credential.last_used_at_ms.is_none());
    expiring.truncate(MAX_EXPIRING);
    response.expiring = expiring;
    response.traffic = Some(visible_traffic(caller, &survey));

    response.edges = survey.edges(|project| project.parse().is_ok_and(|name: Name| caller.sees(&name)));
    response.edge_count = response.edges.len() as u32;
    response
        .edges
        .sort_by_cached_key(|it| (Reverse((it.silent_ms, it.is_stale)), it.region.clone(), it.name.clone()));
    response.edges.truncate(MAX_EDGES);
    Ok(response)
}

async fn voter_settings(caller: &Caller) -> Vec<VoterSettings> {
    let reports = caller.handle().cluster_within(caller.time_left() / 2).await;
    let answers = reports.into_iter().filter(|report| report.voter).filter_map(|report| report.status.ok());
    let describe = |status: NodeStatus| {
        let mut voter = VoterSettings::default();
        (voter.node_id, voter.settings) = (status.node_id, status.shared_settings);
        voter
    };
    answers.filter(|status| !status.shared_settings.is_empty()).map(describe).collect()
}

async fn add_faults(caller: &Caller, response: &mut DescribeClusterResponse) {
    let deadline = Instant::now() + REVIEWING_TIME;
    let reviews = &caller.access().reviews;
    let view = caller.handle().catalog().view();
    let directory = &view.directory;
    let mut unchecked_count = 0;
    for (at, environment) in
        directory.environments().filter(|(at, _)| caller.sees_environment(at)).collect::<Vec<_>>()
    {
        // During a rollout, the regions that it has not reached serve the earlier release.
        let versions = [environment.head].into_iter().chain(environment.staged.map(|staged| staged.from));
        let releases = versions.filter_map(|version| directory.release(at, version));
        let mut found = Ok(None);
        for release in
            releases.filter(|release| has_readers(directory, at, release.format)).collect::<Vec<_>>()
        {
            let patience = deadline.saturating_duration_since(Instant::now());
            let load = async { stored_document(caller, release).await.ok() };
            if matches!(found, Ok(None)) {
                found = reviews.summary(at, (release.format, release.digest), patience, load).await;
            }
        }
        match found {
            Err(Pending) => unchecked_count += 1,
            Ok(summary) => response.faults.extend(summary.map(|summary| faults(at, &summary))),
        }
    }
    response.unchecked_environment_count = Some(unchecked_count);
    response.faulty_environment_count = response.faults.len() as u32;
    response.faults.truncate(MAX_FAULTY);
}

/// A key counts whatever its life, because an application does not renew its key.
fn expiring(caller: &Caller, now_ms: u64) -> Vec<ExpiringCredential> {
    let view = caller.handle().catalog().view();
    let keys = view.directory.keys().filter_map(|key| {
        let expires_at_ms = key.expires_at_ms.filter(|at_ms| between(now_ms, *at_ms) < SOON)?;
        caller.sees_environment(&key.environment).then(|| {
            let mut credential = ExpiringCredential::default();
            credential.id = key.hash.id().to_string();
            credential.environment = key.environment.to_string();
            credential.name.clone_from(&key.label);
            credential.expires_at_ms = expires_at_ms;
            credential
        })
    });
    let tokens =
        view.directory.operators().filter(|token| ends_soon(token, now_ms) && sees_token(caller, token));
    let tokens = tokens.map(|token| {
        let mut credential = ExpiringCredential::default();
        credential.id = token.hash.id().to_string();
        credential.name.clone_from(&token.name);
        credential.expires_at_ms = token.expires_at_ms.unwrap_or_default();
        credential
    });
    keys.chain(tokens).collect()
}

async fn add_last_use(caller: &Caller, credentials: &mut [ExpiringCredential]) {
    if credentials.is_empty() {
        return;
    }
    let ids = credentials.iter().map(|credential| credential.id.clone()).collect();
    let uses = get_last_use(caller, GetLastUseRequest { ids }).await.unwrap_or_default();
    for credential in credentials {
        credential.last_used_at_ms = uses.last_used_at_ms.get(&credential.id).copied();
    }
}

fn faults(at: &EnvironmentRef, summary: &Summary) -> Faults {
    let mut faults = Faults::default();
    faults.environment = at.to_string();
    faults.flag_count = summary.count as u32;
    faults.id = summary.first.id.to_string();
    faults.message.clone_from(&summary.first.message);
    faults
}

fn ends_soon(token: &Operator, now_ms: u64) -> bool {
    token.expires_at_ms.is_some_and(|expires_at_ms| {
        let life = between(token.created_at_ms, expires_at_ms);
        life > MAX_SHORT_LIFE && between(now_ms, expires_at_ms) < warning_time(life, SOON)
    })
}

fn between(from_ms: u64, to_ms: u64) -> Duration {
    Duration::from_millis(to_ms.saturating_sub(from_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_ends_soon_in_the_last_quarter_of_a_long_life() {
        const HOUR_MS: u64 = 3_600_000;
        for (life_hours, left_hours, expected) in
            [(24, 1, false), (72, 19, false), (72, 17, true), (2_160, 337, false), (2_160, 335, true)]
        {
            let token = Operator {
                expires_at_ms: Some(life_hours * HOUR_MS),
                ..meridian_serve::auth::Operator::of_configuration([0; 32]).token().clone()
            };
            let now_ms = (life_hours - left_hours) * HOUR_MS;
            assert_eq!(ends_soon(&token, now_ms), expected, "{left_hours} of {life_hours} hours are left");
        }
    }
}
