//! The API that 0.2.0 added.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_client::proto::admin as v1;
use meridian_client::proto::admin_v2::describe_operators_request::Selection;
use meridian_client::proto::admin_v2::*;
use meridian_client::proto::relay::{ReportClientsRequest, SendEventsRequest};
use meridian_client::{
    AllStale, Client, Endpoint, Error, IdSet, Options, Reporter, Secret, StaleAlarm, Subscription, Upstream,
    Watch,
};

/// Names every signature. Calls that need a node are not awaited.
#[tokio::test]
async fn functions_keep_their_signatures() {
    let endpoint: Endpoint = "http://127.0.0.1:1".parse().expect("it is an endpoint");
    assert!(endpoint.has_scheme());
    assert_eq!(Secret::from(" token\n").trimmed(), "token");
    let _: fn(&mut IdSet, &[u8]) = IdSet::replay;
    let _: fn(&Reporter, u64, &str) = Reporter::rejected_like_old;
    let _: fn(&Reporter, &str) = Reporter::obstructed;
    let _: fn(&Subscription) -> StaleAlarm = Subscription::stale_alarm;

    let renew = || async { Ok::<_, Error>(Secret::from("token")) };
    let client = Client::renewing(Options::new([endpoint]), renew).expect("it has an endpoint");
    drop(reads(&client));
    drop(changes(&client));
    drop(streams(&client));
}

async fn reads(client: &Client) -> Result<(), Error> {
    let _: HistoryResponse = client.history(HistoryRequest::default()).await?;
    let _: DescribeObjectsResponse = client.describe_objects(DescribeObjectsRequest::default()).await?;
    let _: CompareObjectsResponse = client.compare_objects(CompareObjectsRequest::default()).await?;
    let _: TryUserResponse = client.try_user(TryUserRequest::default()).await?;
    let _: GetProjectsResponse = client.get_projects(GetProjectsRequest::default()).await?;
    let _: ListEnvironmentsResponse = client.environments(ListEnvironmentsRequest::default()).await?;
    let _: ListMirrorsResponse = client.mirrors(ListMirrorsRequest::default()).await?;
    let _: DescribeClusterResponse = client.describe_cluster().await?;
    let _: DescribeRolloutsResponse = client.describe_rollouts(v1::ListRolloutsRequest::default()).await?;
    let _: BTreeMap<String, KeyKind> = client.key_kinds(v1::ListKeysRequest::default()).await?;
    let _: Vec<DescribedOperator> = client.describe_operators(None::<Selection>).await?;
    let _: Vec<Deleted> = client.deleted().await?;
    let _: ListIssuersResponse = client.issuers().await?;
    let _: ListSignInsResponse = client.sign_ins().await?;
    Ok(())
}

async fn changes(client: &Client) -> Result<(), Error> {
    let _: WriteResponse = client.write(WriteRequest::default()).await?;
    let _: AmendResponse = client.amend(AmendRequest::default()).await?;
    let _: ReportLookResponse = client.report_look(ReportLookRequest::default()).await?;
    let _: FinishUpgradeResponse = client.finish_upgrade().await?;
    let _: v1::Placement = client.force_placement(v1::SetPlacementRequest::default()).await?;
    let policy = v1::SetRolloutPolicyRequest::default();
    let _: SetPolicyResponse = client.set_policy(policy, PolicyAdditions::default()).await?;
    let (): () = client.pass_check(PassCheckRequest::default()).await?;
    let (key, targets) = (v1::CreateKeyRequest::default(), vec!["web".to_owned()]);
    let _: (v1::SdkKey, Vec<v1::Finding>) = client.issue_key(key, targets, KeyKind::Public).await?;
    let _: DescribedOperator = client.issue_token(IssueTokenRequest::default()).await?;
    let _: DeleteResponse = client.delete(DeleteRequest::default()).await?;
    let _: UndeleteResponse = client.undelete(UndeleteRequest::default()).await?;
    let _: PurgeResponse = client.purge(PurgeRequest::default()).await?;
    let _: SetIssuerResponse = client.set_issuer(SetIssuerRequest::default()).await?;
    let _: SetIssuerRuleResponse = client.set_issuer_rule(SetIssuerRuleRequest::default()).await?;
    let _: SignInResponse = client.sign_in(SignInRequest::default()).await?;
    let _: SignOutResponse = client.sign_out(SignOutRequest::default()).await?;
    Ok(())
}

async fn streams(client: &Client) -> Result<(), Error> {
    let watch: Watch = client.watch("shop", "live", 0);
    let mut alarm: StaleAlarm = watch.stale_alarm();
    let _: Option<AllStale> = alarm.current();
    if let Some(AllStale { endpoint, why, .. }) = alarm.changed().await {
        let _: (Endpoint, String) = (endpoint, why);
    }

    let timeout = Duration::from_secs(1);
    let upstream: Upstream = client.agent_upstream().stale_after(timeout);
    let _: StaleAlarm = upstream.stale_alarm();
    upstream.prover().report_clients(ReportClientsRequest::default(), timeout).await?;
    upstream.prover().send_events(SendEventsRequest::default(), timeout).await
}
