//! The API that 0.1.1 added.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use meridian_client::proto::admin::*;
use meridian_client::proto::config::{Demand, GetConfigRequest};
use meridian_client::proto::relay::{
    FollowRequest, ProveResponse, ReportUptakeRequest, ReportUptakeResponse,
};
use meridian_client::subscription::Snapshot;
use meridian_client::{
    Accept, Answer, Client, Config, Endpoint, Error, Fetched, FreshnessProver, IdSet, News, Options,
    PublishOptions, Published, Reader, Reporter, Subscription, UpstreamEvent, Watch, Witness,
};

/// Nodes know these words, and applications compare them.
#[test]
fn accepted_checks_and_warnings_keep_their_names() {
    let names = [
        (Accept::Format, "format"),
        (Accept::Emptied, "emptied"),
        (Accept::UnknownEvaluator, "unknown-evaluator"),
        (Accept::Size, "size"),
        (Accept::Removed, "removed"),
        (Accept::Changed, "changed"),
        (Accept::Blank, "blank"),
        (Accept::Reference, "reference"),
        (Accept::InUse, "in-use"),
        (Accept::Removal, "removal"),
    ];
    for (accept, name) in names {
        assert_eq!(accept.as_str(), name);
    }
    let all: &[Accept] = Accept::ALL;
    assert!(all.contains(&Accept::InUse) && Accept::InUse.is_policy_check());
    assert_eq!(Accept::of_rule("change/in-use"), Some(Accept::InUse));
    assert_eq!(
        [Published::UNCHANGED, Published::SCHEDULE, Published::NO_POLICY],
        ["change/none", "rollout/schedule", "rollout/no-policy"]
    );
}

#[test]
fn publish_options_keep_their_fields_and_defaults() {
    let PublishOptions { accept, reason, policy, now, again, replace, hint, .. } = PublishOptions::default();
    assert_eq!((accept, reason, policy), (Vec::<Accept>::new(), String::new(), String::new()));
    assert_eq!([now, again, replace, hint], [false; 4]);
    let mut options = PublishOptions::default();
    options.accept.push(Accept::Size);
    assert_eq!(options.clone(), PublishOptions::accepting(&[Accept::Size]));
}

#[test]
fn id_set_keeps_its_methods() {
    let both = IdSet::from_iter(["ada", "bob"]);
    let bob: IdSet = both.without(&IdSet::from_iter(["ada".to_owned()]));
    assert_eq!((both.len(), bob.contains("bob"), bob.contains("ada")), (2_usize, true, false));
    assert!(IdSet::default().is_empty());
    let _: (u64, Bytes) = (bob.checksum(), bob.clone().to_bytes());
}

/// Names every signature. Calls that need a node are not awaited.
#[tokio::test]
async fn functions_keep_their_signatures() {
    let endpoint: Endpoint = "127.0.0.1:1".parse().expect("it is an endpoint");
    let options = Options::new([endpoint.clone()]);
    assert!(endpoint.is_local());
    let (most, longest): (usize, Duration) = (Options::MAX_ENDPOINTS, Options::MAX_DEADLINE);
    assert_eq!((most, longest), (Options::ENDPOINTS, Options::LONGEST));
    let _: Endpoint = options.with_scheme(endpoint.clone());
    drop(async {
        let _: Result<Endpoint, Error> = options.find_scheme(endpoint).await;
    });
    let _: fn(&Subscription, &str) = Subscription::reject;
    let _: fn(&Snapshot, &str) = Snapshot::reject;
    let _: fn(FreshnessProver, UpstreamEvent) -> (Witness, News) = |prover, event| (prover, event);

    let client = Client::new(options).expect("it has an endpoint");
    let answer: Answer<'_, Vec<Project>> = client.projects();
    let future: Pin<Box<dyn Future<Output = Result<Vec<Project>, Error>> + Send + '_>> = answer;
    drop(future);
    drop(reads(&client));
    drop(changes(&client));
    drop(streams(&client));
}

async fn reads(client: &Client) -> Result<(), Error> {
    let _: (Fetched, Option<u64>) = client.get_config_and_coming(GetConfigRequest::default()).await?;
    let _: Reader = client.reader("shop", "live").consistency(Demand::default());
    let _: ListExpiredResponse = client.expired(ListExpiredRequest::default()).await?;
    let _: GetLastUseResponse = client.last_use(GetLastUseRequest::default()).await?;
    let _: Vec<IdList> = client.id_lists(ListIdListsRequest::default()).await?;
    let _: IdSet = client.id_list(GetIdListRequest::default()).await?;
    let _: ListObjectsResponse = client.objects(ListObjectsRequest::default()).await?;
    let _: GetObjectsResponse = client.get_objects(GetObjectsRequest::default()).await?;
    let _: ListReferencesResponse = client.references(ListReferencesRequest::default()).await?;
    let _: ListRolloutsResponse = client.rollouts(ListRolloutsRequest::default()).await?;
    let _: Vec<(SdkKey, Vec<String>)> = client.keys_with_targets(ListKeysRequest::default()).await?;
    let _: Config = client.payload(GetPayloadRequest::default()).await?;
    Ok(())
}

async fn changes(client: &Client) -> Result<(), Error> {
    let _: Published = client.publish_with(PublishRequest::default(), PublishOptions::default()).await?;
    let _: Published = client.rollback_with(RollbackRequest::default(), PublishOptions::default()).await?;
    let _: ReinstateResponse = client.reinstate(ReinstateRequest::default()).await?;
    let _: IdListChanged = client.change_id_list(ChangeIdListRequest::default()).await?;
    let _: IdListChanged = client.delete_id_list(DeleteIdListRequest::default()).await?;
    let _: ChangeObjectsResponse = client.change_objects(ChangeObjectsRequest::default()).await?;
    let _: SetRolloutPolicyResponse = client.set_rollout_policy(SetRolloutPolicyRequest::default()).await?;
    let _: UseRolloutPolicyResponse = client.use_rollout_policy(UseRolloutPolicyRequest::default()).await?;
    let _: Rollout = client.change_rollout(ChangeRolloutRequest::default()).await?;
    let targets = vec!["web".to_owned()];
    let _: (SdkKey, Vec<Finding>) = client.create_bound_key(CreateKeyRequest::default(), targets).await?;
    Ok(())
}

async fn streams(client: &Client) -> Result<(), Error> {
    let mut watch: Watch = client.watch("shop", "live", 0).consistency(Demand::default());
    let reporter: Reporter = watch.manual_reports();
    reporter.clone().applied(1_u64);
    Reporter::default().rejected(1_u64, "why");

    let mut upstream = client.upstream();
    let prover: FreshnessProver = upstream.prover();
    let _: UpstreamEvent = upstream.next(FollowRequest::default).await?;
    let timeout = Duration::from_secs(1);
    let _: ProveResponse = prover.prove_as(3_u32, true, timeout).await?;
    let _: Option<ReportUptakeResponse> = prover.report_uptake(ReportUptakeRequest::default(), timeout).await;
    Ok(())
}
