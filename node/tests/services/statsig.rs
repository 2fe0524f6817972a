//! `StatsigForwardProxy`.

use meridian_proto::config::Format;
use meridian_proto::statsig::{ConfigSpecRequest, ConfigSpecResponse};
use meridian_serve::protocols::statsig::render::{EMPTY, NO_UPDATES};
use tonic::Code;

use crate::client::*;
use crate::node::{KEY, Node, is_silent, next};

pub(crate) const PROJECT: &str = r#"{"feature_gates":{},"dynamic_configs":{},"layer_configs":{},"condition_map":{},"experiment_to_layer":{}}"#;

fn ask(since_time: u64) -> ConfigSpecRequest {
    spec_request(KEY, Some(since_time))
}

fn rendered(time_ms: u64) -> ConfigSpecResponse {
    let spec = meridian_serve::protocols::statsig::render::render(PROJECT.as_bytes(), time_ms).unwrap();
    ConfigSpecResponse { spec, last_updated: time_ms, zstd_dict_id: None }
}

fn no_updates(last_updated: u64) -> ConfigSpecResponse {
    ConfigSpecResponse { spec: NO_UPDATES.to_owned(), last_updated, zstd_dict_id: None }
}

#[tokio::test]
async fn statsig_stream_sends_project_then_changes() {
    let node = Node::start().await;
    let mut client = node.statsig();
    let empty = ConfigSpecResponse { spec: EMPTY.to_owned(), last_updated: 1, zstd_dict_id: None };
    assert_eq!(client.get_config_spec(ask(0)).await.unwrap().into_inner(), empty);
    let mut early = client.stream_config_spec(ask(0)).await.unwrap().into_inner();
    assert_eq!(next(&mut early).await.unwrap(), empty);

    let first = node.publish(Format::Statsig, PROJECT).await.time_ms;
    assert_eq!(next(&mut early).await.unwrap(), rendered(first));
    for (since_time, expected) in [
        (0, rendered(first)),
        (first - 1, rendered(first)),
        (first, no_updates(first)),
        (first + 1, no_updates(first)),
    ] {
        let mut stream = client.stream_config_spec(ask(since_time)).await.unwrap().into_inner();
        assert_eq!(next(&mut stream).await.unwrap(), expected, "since {since_time}");
        assert_eq!(client.get_config_spec(ask(since_time)).await.unwrap().into_inner(), expected);
    }

    let second = node.publish(Format::Statsig, &format!("{PROJECT}\n")).await.time_ms;
    assert!(second > first);
    assert_eq!(next(&mut early).await.unwrap().last_updated, second);
    node.stop().await;
}

#[tokio::test]
async fn statsig_client_keeps_project_on_format_change() {
    let node = Node::start().await;
    let mut client = node.statsig();
    let published = node.publish(Format::Statsig, PROJECT).await.time_ms;
    let mut stream = client.stream_config_spec(ask(0)).await.unwrap().into_inner();
    assert_eq!(next(&mut stream).await.unwrap(), rendered(published));
    node.publish(Format::Json, "{}").await;
    assert!(is_silent(&mut stream).await);
    let held = client.get_config_spec(ask(published)).await.unwrap().into_inner();
    assert_eq!(held.spec, NO_UPDATES);
    // The empty project would turn every gate off in an application that starts now.
    let refused = client.get_config_spec(ask(0)).await.unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, "--format statsig");
    assert_eq!(client.get_config_spec(ask(1)).await.unwrap_err().code(), Code::FailedPrecondition);
    let mut fresh = client.stream_config_spec(ask(0)).await.unwrap().into_inner();
    assert_eq!(next(&mut fresh).await.unwrap_err().code(), Code::FailedPrecondition);
    let again = node.publish(Format::Statsig, PROJECT).await.time_ms;
    assert_eq!(next(&mut stream).await.unwrap(), rendered(again));
    node.stop().await;
}

#[tokio::test]
async fn statsig_refusal_precedes_stream() {
    let node = Node::start().await;
    let mut client = node.statsig();
    let unknown = || ConfigSpecRequest { sdk_key: "secret-nobody-knows".to_owned(), ..ask(0) };
    let version = |version| ConfigSpecRequest { version, ..ask(0) };
    for (request, code) in [
        (unknown(), Code::PermissionDenied),
        (ConfigSpecRequest { sdk_key: String::new(), ..ask(0) }, Code::PermissionDenied),
        (version(Some(9)), Code::InvalidArgument),
    ] {
        let refused = client.get_config_spec(request.clone()).await.unwrap_err();
        assert_eq!(refused.code(), code, "{request:?}");
        assert!(!refused.message().contains("secret-nobody-knows"), "the credential is told: {refused}");
        assert_eq!(client.stream_config_spec(request.clone()).await.unwrap_err().code(), code, "{request:?}");
    }
    node.stop().await;
}

#[tokio::test]
async fn statsig_key_revocation_ends_only_its_streams() {
    let node = Node::start().await;
    let mut stream = past_first(node.statsig().stream_config_spec(ask(0)).await).await;
    let other = "secret-of-another-application";
    node.add_key(new_key(other, None)).await;
    let request = spec_request(other, Some(0));
    let mut other = past_first(node.statsig().stream_config_spec(request).await).await;
    node.revoke(KEY).await;
    assert_eq!(next(&mut stream).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(node.statsig().stream_config_spec(ask(0)).await.unwrap_err().code(), Code::PermissionDenied);
    let published = node.publish(Format::Statsig, PROJECT).await.time_ms;
    assert_eq!(next(&mut other).await.unwrap(), rendered(published));
    node.stop().await;
}
