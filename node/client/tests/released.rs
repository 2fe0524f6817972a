//! Pins the released API: this file names every field, variant and function, and must compile.
//!
//! Each release adds lines and changes none, because a compile error here also breaks applications.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use meridian_client::bundle::{self, Bundle, KeyError, PublicKey, Signer};
use meridian_client::proto::admin::*;
use meridian_client::proto::config::{Demand, Freshness, GetConfigRequest, Release};
use meridian_client::proto::relay::{FollowRequest, FollowResponse, ProveResponse};
use meridian_client::subscription::{self, CacheError, Link, Snapshot, Source, ValueError};
use meridian_client::tls::{self, Identity};
use meridian_client::{
    Backup, Circuit, Client, Config, Counts, Endpoint, EndpointError, Error, Event as WatchEvent, Fetched,
    Keepalive, LiveEvents, News, NodeHealth, Options, Outcome, Published, Reader, Resolver, Secret,
    StoredRelease, Subscription, Tls, Upstream, Watch, Witness,
};
use serde_json::{Value, json};

#[path = "released/since_0_1_1.rs"]
mod since_0_1_1;
#[path = "released/since_0_2_0.rs"]
mod since_0_2_0;
#[path = "released/since_0_3_0.rs"]
mod since_0_3_0;
#[path = "released/since_0_4_0.rs"]
mod since_0_4_0;
#[path = "released/since_0_5_0.rs"]
mod since_0_5_0;

/// Every struct with public fields, made and taken apart by all of them.
#[test]
fn structs_have_the_fields_that_they_had() {
    let endpoint = || Endpoint::from(SocketAddr::from(([127, 0, 0, 1], 1)));
    let (interval, timeout) = (Duration::from_secs(1), Duration::from_secs(2));
    let identity = Identity { certificate_pem: Vec::new(), key_pem: Vec::new() };
    let tls = Tls { ca_pem: None, identity: Some(identity), server_name: Some("node.test".to_owned()) };
    let options = Options {
        endpoints: vec![endpoint()],
        region: Some("eu-west".to_owned()),
        token: Some(Secret::from("token")),
        deadline: Duration::from_secs(10),
        attempt_timeout: Duration::from_secs(2),
        tls: Some(tls),
        keepalive: Keepalive { interval, timeout },
        resolver: Resolver::new(|_: String, _: u16| async { Ok(Vec::<SocketAddr>::new()) }),
        traceparent: None,
    };
    let Options {
        endpoints,
        region,
        token,
        deadline,
        attempt_timeout,
        tls,
        keepalive,
        resolver,
        traceparent,
    } = options;
    let Tls { ca_pem: None, identity: Some(Identity { certificate_pem, key_pem }), server_name: Some(_) } =
        tls.unwrap_or_default()
    else {
        panic!("it is what was given");
    };
    let _: (Vec<Endpoint>, Option<String>, Option<Secret>) = (endpoints, region, token);
    let _: (Duration, Duration, Resolver, Option<String>) =
        (deadline, attempt_timeout, resolver, traceparent);
    let _: (Vec<u8>, Vec<u8>) = (certificate_pem, key_pem);
    assert_eq!(keepalive, Keepalive { interval, timeout });

    let release = Release::default;
    let config = Config { release: release(), freshness: Freshness::default(), document: Bytes::new() };
    let stored = StoredRelease { release: release(), document: Bytes::new() };
    let published = Published { release: release(), warnings: Vec::<Finding>::new(), revision: 1 };
    let text = String::new;
    let bundle = Bundle { cluster_id: text(), project: text(), environment: text(), config: config.clone() };
    let Bundle { cluster_id: _, project: _, environment: _, config: same } = bundle;
    assert_eq!((same, stored.release), (config, published.release));

    let health = NodeHealth {
        endpoint: endpoint(),
        circuit: Circuit::Closed,
        is_silent: false,
        p95: Some(interval),
        last_failure: None,
    };
    let NodeHealth { endpoint: _, circuit: _, is_silent: _, p95: _, last_failure: _ } = health;
    let counts = Counts {
        reads: 1,
        attempts: 2,
        answered: 3,
        hedges: 4,
        retries: 5,
        held_back: 6,
        patches: 7,
        misfits: 8,
    };
    let Counts { reads, attempts, answered, hedges, retries, held_back, patches, misfits } = counts;
    assert_eq!(
        [reads, attempts, answered, hedges, retries, held_back, patches, misfits].map(u64::from)[7],
        8
    );
    let status = subscription::Status {
        source: Source::Live,
        version: 1,
        digest: text(),
        link: Link::Streaming,
        endpoint: Some(endpoint()),
        freshness: Freshness::default(),
        last_heard: Some(interval),
        staleness: Some(interval),
        problem: None,
        cache_problem: None,
        bundle_problem: None,
        mismatches: 0,
    };
    assert_eq!((status.fresh_as_of_ms(), status.region()), (0, ""));
}

/// Matches every enum without a wildcard, because a new variant or field would break such a match.
#[test]
fn enums_have_the_variants_that_they_had() {
    fn error(error: Error) -> &'static str {
        match error {
            Error::Refused { reason: _, message: _, findings: _, current_version: _ } => "refused",
            Error::NotFound { reason: _, message: _ } => "not found",
            Error::Invalid { message: _ } => "invalid",
            Error::Unauthenticated { message: _ } => "unauthenticated",
            Error::PermissionDenied { message: _ } => "permission denied",
            Error::Busy { message: _, retry_after: _ } => "busy",
            Error::Handshake { message: _ } => "handshake",
            Error::Unavailable { message: _ } => "unavailable",
            Error::Stale { message: _, version: _, freshness: _ } => "stale",
            Error::Unknown { request_id: _, message: _ } => "unknown",
            Error::MaybeDone { message: _ } => "maybe done",
            Error::CutShort { received_bytes: _, expected_bytes: _, message: _ } => "cut short",
            Error::Malformed { missing: _ } => "malformed",
            Error::Options(_) => "options",
            Error::Tls(tls::Error::Pem { what: _, why: _ }) => "pem",
            Error::Tls(
                tls::Error::NoSystemRoots(_) | tls::Error::Identity(_) | tls::Error::ServerName(_),
            ) => "tls",
        }
    }
    fn bundle(error: bundle::Error) -> &'static str {
        match error {
            bundle::Error::Unread(_) => "unread",
            bundle::Error::Malformed(_) => "malformed",
            bundle::Error::Untrusted { signer: _ } => "untrusted",
            bundle::Error::Forged => "forged",
            bundle::Error::Document => "document",
        }
    }
    fn cache(error: CacheError) -> PathBuf {
        match error {
            CacheError::Io { action: _, path, source: _ }
            | CacheError::Damaged { path, what: _ }
            | CacheError::Foreign { path, holds: _, wanted: _ } => path,
        }
    }
    fn value(error: ValueError) -> String {
        match error {
            ValueError::Missing { path } | ValueError::Type { path, why: _ } => path,
            ValueError::NotJson { why } => why,
        }
    }
    fn outcome(outcome: Outcome) -> u64 {
        match outcome {
            Outcome::Undecided { revision } => revision,
            Outcome::Done { version, time_ms: _ } => version,
            Outcome::Refused { reason: _, message: _ } | Outcome::Abandoned => 0,
        }
    }
    fn watched(event: WatchEvent) -> Option<Endpoint> {
        match event {
            WatchEvent::Config(_) => None,
            WatchEvent::Connected { endpoint }
            | WatchEvent::Disconnected { endpoint, why: _, retry_in: _ } => Some(endpoint),
        }
    }
    fn followed(news: News) -> Option<Box<FollowResponse>> {
        match news {
            News::Message(message) => Some(message),
            News::Connected { endpoint: _ } | News::Disconnected { endpoint: _, why: _, retry_in: _ } => None,
        }
    }
    let text = String::new;
    assert_eq!(error(Error::from(tls::Error::Identity(text()))), "tls");
    assert_eq!(bundle(bundle::Error::Forged), "forged");
    assert_eq!(cache(CacheError::Damaged { path: PathBuf::from("a"), what: "" }), Path::new("a"));
    assert_eq!(value(ValueError::Missing { path: "a".to_owned() }), "a");
    assert_eq!(outcome(Outcome::Done { version: 7, time_ms: 1 }), 7);
    let endpoint = "eu-west=https://node.test:1".parse::<Endpoint>();
    let Ok(endpoint) = endpoint.map_err(|error| match error {
        EndpointError::Malformed(text) | EndpointError::Region(text) => text,
    }) else {
        panic!("it is one");
    };
    assert_eq!(watched(WatchEvent::Connected { endpoint: endpoint.clone() }), Some(endpoint.clone()));
    assert_eq!(followed(News::Connected { endpoint }), None);
    let _ = |fetched: Fetched| match fetched {
        Fetched::Config(Config { freshness, .. }) | Fetched::NotModified(freshness) => freshness,
    };
    let _ = |circuit: Circuit, link: Link, source: Source, key: KeyError| {
        match circuit {
            Circuit::Closed | Circuit::HalfOpen | Circuit::Open => {}
        }
        match link {
            Link::Streaming | Link::Polling | Link::Down => {}
        }
        match source {
            Source::Defaults | Source::Bundled | Source::Cached | Source::Live => {}
        }
        match key {
            KeyError::Public | KeyError::Private => {}
        }
    };
}

/// Names every signature. Calls that need a node are not awaited.
#[tokio::test]
async fn functions_take_and_give_what_they_did() {
    let endpoint: Endpoint = "eu-west=http://127.0.0.1:1".parse().expect("it is an endpoint");
    let parts: (Option<&str>, &str, &str) = (endpoint.region(), endpoint.authority(), endpoint.host());
    assert_eq!(
        (parts, endpoint.to_string()),
        ((Some("eu-west"), "127.0.0.1:1", "127.0.0.1"), "eu-west=http://127.0.0.1:1".to_owned())
    );
    let (most, longest): (usize, Duration) = (Options::ENDPOINTS, Options::LONGEST);
    assert!(most >= 64 && longest >= Duration::from_secs(86_400));
    let options = Options { resolver: Resolver::default(), ..Options::new([endpoint.clone()]) };
    assert!(!options.speaks_tls(&endpoint));
    assert_eq!(Secret::from("a".to_owned()).expose(), "a");
    assert!(tls::server_name("node.test").is_ok());
    assert!(Tls { ca_pem: Some(Vec::new()), ..Tls::default() }.rustls().is_err());
    assert!(Signer::from_pem(b"").is_err() && "ed25519:".parse::<PublicKey>().is_err());
    assert!(Bundle::read(Path::new("/nowhere"), &[]).is_err() && Bundle::open(&Bytes::new(), &[]).is_err());
    let _: fn(&Bundle, &Signer) -> Bytes = Bundle::sign;
    let _: fn(&Signer) -> PublicKey = Signer::public_key;
    assert!(Error::Unavailable { message: String::new() }.is_retryable());

    let client: Client = Client::new(options).expect("it has an endpoint");
    let (nodes, counts): (Vec<NodeHealth>, Counts) = (client.nodes(), client.counts());
    assert_eq!((nodes.len(), counts.reads), (1, 0));
    drop(reads(&client));
    drop(changes(&client));
    drop(streams(&client, &endpoint));
    subscriptions(client).await;
}

async fn reads(client: &Client) -> Result<(), Error> {
    let _: Fetched = client.get_config(GetConfigRequest::default()).await?;
    let reader: Reader = client.reader("shop", "live").demand(Demand::default());
    let _: (Arc<Config>, u64) = (reader.read().await?, reader.version());
    let _: Vec<Project> = client.projects().await?;
    let _: Vec<SdkKey> = client.keys(ListKeysRequest::default()).await?;
    let _: ListReleasesResponse = client.releases(ListReleasesRequest::default()).await?;
    let _: StoredRelease = client.release(GetReleaseRequest::default()).await?;
    let _: Operator = client.who_am_i().await?;
    let _: Vec<Operator> = client.operators().await?;
    let _: ListLimitsResponse = client.list_limits().await?;
    let _: ListAuditResponse = client.list_audit(ListAuditRequest::default()).await?;
    let _: ClusterStatusResponse = client.cluster_status().await?;
    let _: GetServiceLevelsResponse = client.service_levels().await?;
    let _: Placement = client.placement().await?;
    let _: Vec<Event> = client.events(20).await?;
    Ok(())
}

async fn changes(client: &Client) -> Result<(), Error> {
    let _: Project = client.create_project(CreateProjectRequest::default()).await?;
    let _: Environment = client.create_environment(CreateEnvironmentRequest::default()).await?;
    let _: SdkKey = client.create_key(CreateKeyRequest::default()).await?;
    let _: SdkKey = client.revoke_key(RevokeKeyRequest::default()).await?;
    let _: (SdkKey, SdkKey) = client.rotate_key(RotateKeyRequest::default()).await?;
    let _: Published = client.publish(PublishRequest::default()).await?;
    let _: Published = client.rollback(RollbackRequest::default()).await?;
    let _: Operator = client.create_operator(CreateOperatorRequest::default()).await?;
    let _: Operator = client.revoke_operator(RevokeOperatorRequest::default()).await?;
    let _: (Operator, Operator) = client.rotate_operator(RotateOperatorRequest::default()).await?;
    let _: Limit = client.set_limit(SetLimitRequest::default()).await?;
    let _: () = client.hold_drill(HoldDrillRequest::default()).await?;
    let _: Outcome = client.outcome("id", false).await?;
    let _: ChangeMembersResponse = client.change_members(ChangeMembersRequest::default()).await?;
    let _: u64 = client.transfer_leader(0).await?;
    let _: DrainResponse = client.drain(DrainRequest::default()).await?;
    let _: Placement = client.set_placement(SetPlacementRequest::default()).await?;
    Ok(())
}

async fn streams(client: &Client, endpoint: &Endpoint) -> Result<(), Error> {
    let mut watch: Watch = client.watch("shop", "live", 0).demand(Demand::default()).patched(None);
    let _: WatchEvent = watch.next().await?;
    let mut backup: Backup = client.backup().await?;
    let _: (&BackupHeader, _) = (backup.header(), ());
    let _: Option<Bytes> = backup.next().await?;
    let mut events: LiveEvents = client.live_events("shop");
    let _: TailEventsResponse = events.next().await?;
    let mut upstream: Upstream = client.upstream();
    let witness: Witness = upstream.witness();
    let _: News = upstream.next(FollowRequest::default).await?;
    let _: Option<News> = upstream.leave("why");
    let _: Option<Endpoint> = witness.endpoint();
    let _: ProveResponse = witness.prove(true, Duration::from_secs(1)).await?;
    let _: VerifyAuditResponse = client.verify_audit(endpoint, 0).await?;
    Ok(())
}

async fn subscriptions(client: Client) {
    let builder: subscription::Builder = client
        .subscribe("shop", "live")
        .cache_file("/nowhere/cache")
        .bundle("/nowhere/bundle", Vec::<PublicKey>::new())
        .defaults(json!({ "a": 1 }))
        .wait(Duration::ZERO)
        .poll_every(Duration::from_secs(1))
        .max_staleness(Duration::from_secs(5));
    let (subscription, source): (Subscription, Source) = builder.init().await;
    assert_eq!(source, Source::Defaults);
    let current: Arc<Snapshot> = subscription.current();
    let _: (Source, Option<&Config>, u64) = (current.source(), current.config(), current.version());
    assert_eq!((current.get::<u64>("a"), current.get_or("b", 2)), (Ok(1), 2));
    assert_eq!((subscription.get::<Value>("a"), subscription.get_or("b", 2)), (Ok(json!(1)), 2));
    let _: subscription::Status = subscription.status();
    let calls: tokio::task::AbortHandle = subscription.on_change(|_: &Snapshot| ());
    calls.abort();
    let mut changes: subscription::Changes = subscription.changes();
    let next = async {
        let _: Option<Arc<Snapshot>> = changes.next().await;
        let _: Option<Arc<Snapshot>> = Box::pin(changes.into_stream()).next().await;
    };
    drop(next);
}
