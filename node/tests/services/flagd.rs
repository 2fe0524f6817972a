//! `flagd.sync.v1.FlagSyncService`.

use meridian_proto::config::Format;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_proto::flagd::{FetchAllFlagsRequest, GetMetadataRequest, SyncFlagsRequest, SyncFlagsResponse};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::client::*;
use crate::node::{KEY, Node, OPERATOR, bearing, is_silent, next};

const EMPTY: &str = r#"{"flags":{},"metadata":{"scope":"shop/live"}}"#;

fn flags(chosen: &str) -> String {
    format!(
        r#""flags":{{"f":{{"defaultVariant":"{chosen}","state":"ENABLED","variants":{{"on":true,"off":false}}}}}}"#
    )
}

fn published(chosen: &str) -> String {
    format!("{{{}}}", flags(chosen))
}

fn served(chosen: &str) -> String {
    format!(r#"{{{},"metadata":{{"scope":"shop/live"}}}}"#, flags(chosen))
}

/// Adds the selector to the metadata, as current providers do.
fn ask<T>(message: T, selector: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("flagd-selector", selector.parse().unwrap());
    request
}

fn by_message(selector: &str) -> SyncFlagsRequest {
    SyncFlagsRequest { provider_id: String::new(), selector: selector.to_owned() }
}

async fn open(
    client: &mut FlagSyncServiceClient<Channel>,
    selector: &str,
) -> Result<Streaming<SyncFlagsResponse>, Status> {
    Ok(client.sync_flags(ask(by_message(selector), selector)).await?.into_inner())
}

async fn fetch(client: &mut FlagSyncServiceClient<Channel>) -> Result<String, Status> {
    let answer = client.fetch_all_flags(ask(FetchAllFlagsRequest::default(), KEY)).await?;
    Ok(answer.into_inner().flag_configuration)
}

async fn next_flags(stream: &mut Streaming<SyncFlagsResponse>) -> String {
    next(stream).await.unwrap().flag_configuration
}

#[tokio::test]
async fn flagd_sync_sends_flags_then_changes() {
    let node = Node::start().await;
    let mut client = FlagSyncServiceClient::new(node.channel());
    let mut early = open(&mut client, KEY).await.unwrap();
    assert_eq!(next_flags(&mut early).await, EMPTY);
    assert_eq!(fetch(&mut client).await.unwrap(), EMPTY);
    for chosen in ["on", "off"] {
        node.publish(Format::Flagd, &published(chosen)).await;
        assert_eq!(next_flags(&mut early).await, served(chosen));
        assert_eq!(next_flags(&mut open(&mut client, KEY).await.unwrap()).await, served(chosen));
        assert_eq!(fetch(&mut client).await.unwrap(), served(chosen));
    }
    let metadata = client.get_metadata(GetMetadataRequest {}).await.unwrap().into_inner();
    assert!(metadata.metadata.is_some(), "a provider fails without it");
    node.stop().await;
}

#[tokio::test]
async fn flagd_client_keeps_flags_on_format_change() {
    let node = Node::start().await;
    let mut client = FlagSyncServiceClient::new(node.channel());
    node.publish(Format::Flagd, &published("on")).await;
    let mut stream = open(&mut client, KEY).await.unwrap();
    assert_eq!(next_flags(&mut stream).await, served("on"));

    node.publish(Format::Json, "{}").await;
    assert!(is_silent(&mut stream).await);
    // A reconnecting provider may hold flags, which an empty set would wipe.
    let refused = next(&mut open(&mut client, KEY).await.unwrap()).await.unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, "--format flagd");
    assert_eq!(fetch(&mut client).await.unwrap_err().code(), Code::FailedPrecondition);

    node.publish(Format::Flagd, &published("off")).await;
    assert_eq!(next_flags(&mut stream).await, served("off"));
    node.tasks.stopping().cancel();
    assert_eq!(next(&mut stream).await.unwrap_err().code(), Code::Unavailable);
    node.stop().await;
}

#[tokio::test]
async fn flagd_selector_accepts_key_or_name_with_credential() {
    let node = Node::start().await;
    let mut client = FlagSyncServiceClient::new(node.channel());
    let with = |credential: &str, selector: &str| bearing(by_message(selector), credential);
    let mut garbled = Request::new(by_message(""));
    garbled.metadata_mut().insert("flagd-selector", MetadataValue::try_from(&b"\xff\xfe"[..]).unwrap());
    for (request, expected) in [
        (Request::new(by_message(KEY)), Ok(())),
        (ask(by_message("the metadata counts"), KEY), Ok(())),
        (with(KEY, ""), Ok(())),
        (with(KEY, "shop/live"), Ok(())),
        (with(OPERATOR, "shop/live"), Ok(())),
        (Request::new(by_message("")), Err((Code::PermissionDenied, "the selector must be the sdk key"))),
        (
            ask(by_message(KEY), "shop/live"),
            Err((Code::PermissionDenied, "the selector must be the sdk key")),
        ),
        (garbled, Err((Code::PermissionDenied, "the selector must be"))),
        (Request::new(by_message(OPERATOR)), Err((Code::PermissionDenied, "the selector must be"))),
        (with(KEY, "shop/test"), Err((Code::PermissionDenied, "another environment"))),
        (with(OPERATOR, "shop/test"), Err((Code::NotFound, "shop/test"))),
        (with(KEY, "flagSetId=a"), Ok(())),
        (with(OPERATOR, "flagSetId=a"), Err((Code::InvalidArgument, "needs an sdk key"))),
        (Request::new(by_message("flagSetId=a")), Err((Code::PermissionDenied, "--target"))),
        (with(KEY, "source=./flags.json"), Err((Code::PermissionDenied, "no sources"))),
        (Request::new(by_message(&"x".repeat(20_000))), Err((Code::OutOfRange, "too large"))),
    ] {
        let shown = format!("{request:?}");
        match (client.sync_flags(request).await, expected) {
            (Ok(stream), Ok(())) => assert_eq!(next_flags(&mut stream.into_inner()).await, EMPTY, "{shown}"),
            (Err(refused), Err((code, part))) => {
                assert_eq!(refused.code(), code, "{shown}: {refused}");
                assert!(refused.message().contains(part), "{shown}: {refused}");
            }
            (answer, _) => panic!("{shown}: {answer:?}"),
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn flagd_stream_ends_on_key_revocation() {
    let node = Node::start().await;
    let mut client = FlagSyncServiceClient::new(node.channel());
    let mut stream = open(&mut client, KEY).await.unwrap();
    next(&mut stream).await.unwrap();
    node.revoke(KEY).await;
    assert_eq!(next(&mut stream).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(open(&mut client, KEY).await.unwrap_err().code(), Code::PermissionDenied);
    node.stop().await;
}

#[tokio::test]
async fn largest_flag_set_fits_default_client() {
    let node = Node::start().await;
    let head = published("on");
    let padding = "f".repeat(meridian_model::bounds::MAX_DOCUMENT_BYTES - head.len());
    node.publish(Format::Flagd, &head.replace(r#""f""#, &format!(r#""f{padding}""#))).await;
    let mut client = FlagSyncServiceClient::new(node.channel());
    let flags = next_flags(&mut open(&mut client, KEY).await.unwrap()).await;
    assert!(flags.len() > meridian_model::bounds::MAX_DOCUMENT_BYTES);
    assert_eq!(fetch(&mut client).await.unwrap(), flags);
    node.stop().await;
}

#[tokio::test]
async fn large_flag_set_goes_only_to_client_that_names_its_limit() {
    let node = Node::start().await;
    node.take_large_documents(true).await;
    let rule = r#""targeting":{"if":[{"$ref":"city"},"on","off"]},"state""#;
    let city = format!(r#"{{"in":[{{"var":"city"}},["Köln","{}"]]}}"#, "x".repeat(5_000_000));
    let set = format!(r#"{{"$evaluators":{{"city":{city}}},{}}}"#, flags("on").replace(r#""state""#, rule));
    node.publish(Format::Flagd, &set).await;
    let mut client = FlagSyncServiceClient::new(node.channel()).max_decoding_message_size(32 << 20);
    let refused = fetch(&mut client).await.unwrap_err();
    assert!(
        refused.code() == Code::OutOfRange && refused.message().contains("--target FLAG_SET"),
        "{refused:?}"
    );

    let mut request = ask(FetchAllFlagsRequest::default(), KEY);
    request.metadata_mut().insert("meridian-max-message-bytes", (32 << 20).into());
    let served = client.fetch_all_flags(request).await.unwrap().into_inner().flag_configuration;
    assert!(served.contains(&city) && !served.contains("$ref"));
    node.stop().await;
}

#[tokio::test]
async fn flagd_rpc_mode_is_told_to_evaluate_in_process() {
    let node = Node::start().await;
    let mut client = tonic::client::Grpc::new(node.channel());
    client.ready().await.unwrap();
    let path = "/flagd.evaluation.v1.Service/ResolveBoolean".parse().unwrap();
    let codec = meridian_proto::codec::Prost::<(), ()>::default();
    let refused = client.unary(Request::new(()), path, codec).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unimplemented);
    assert!(refused.message().contains("FLAGD_RESOLVER=in-process"), "{refused}");
}
