//! Signed config bundles.

use bytes::Bytes;
use meridian::commands::bundle::{self, Command};
use meridian_client::bundle::{Bundle, PublicKey};
use meridian_proto::config::Format;

use crate::daemon::{Cluster, get};
use crate::node::KEY;

const PATH: &str = "/v1/projects/shop/environments/live/bundle";

#[tokio::test]
async fn bundle_is_signed_for_authorized_reader() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("bundle-key.pem");
    let make = |new| bundle::run(Command::Key { file: file.clone(), new }, false);
    let key: PublicKey = make(true).unwrap().parse().unwrap();
    assert_eq!(make(false).unwrap(), key.to_string());
    assert!(make(true).unwrap_err().to_string().contains("is there already"));

    let cluster = Cluster::start(&["a"], &[("bundle.key_file", file.to_str().unwrap())]).await;
    let address = cluster.nodes[0].listen.http;
    let bearer = format!("Bearer {KEY}");
    // Bundles ignore conditional and compression headers.
    let headers = [("authorization", bearer.as_str()), ("if-none-match", "*"), ("accept-encoding", "gzip")];
    assert_eq!(get(address, PATH, &headers).await.status, 404, "nothing is published");
    let document = format!(r#"{{"text":"{}"}}"#, "a\\n".repeat(5_000));
    let published = cluster.publish(Format::Json, &document).await;
    let answer = get(address, PATH, &headers).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(answer.header("content-disposition"), Some("attachment; filename=\"shop-live-1.bundle\""));
    let (bundle, signer) = Bundle::open(&Bytes::from(answer.body), &[key]).unwrap();
    assert_eq!((signer, bundle.cluster_id.as_str()), (key, "test"));
    assert_eq!((bundle.project.as_str(), bundle.environment.as_str()), ("shop", "live"));
    assert_eq!((bundle.config.release, &*bundle.config.document), (published, document.as_bytes()));
    assert!(bundle.config.freshness.revision > 0 && bundle.config.freshness.node == 1);

    for (path, credential, status) in [
        (PATH, "Bearer secret-nobody-knows", 401),
        ("/v1/projects/shop/environments/test/bundle", bearer.as_str(), 403),
        ("/v1/projects/shop/environments/%00/bundle", bearer.as_str(), 400),
    ] {
        let answer = get(address, path, &[("authorization", credential)]).await;
        assert_eq!(answer.status, status, "{path}: {answer:?}");
    }

    // The signing key rotates without a restart. An invalid key file gives 503.
    std::fs::remove_file(&file).unwrap();
    let next: PublicKey = make(true).unwrap().parse().unwrap();
    let answer = get(address, PATH, &headers[..1]).await;
    assert_eq!(Bundle::open(&Bytes::from(answer.body), &[key, next]).unwrap().1, next);
    std::fs::write(&file, "no key").unwrap();
    assert_eq!(get(address, PATH, &headers[..1]).await.status, 503);
    cluster.stop().await;
}

#[tokio::test]
async fn bundle_without_signing_key_explains_setup() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let bearer = format!("Bearer {KEY}");
    let answer = get(cluster.nodes[0].listen.http, PATH, &[("authorization", &bearer)]).await;
    assert_eq!(answer.status, 501);
    assert!(
        answer.body.contains("meridian bundle key") && answer.body.contains("bundle.key_file"),
        "{answer:?}"
    );
    cluster.stop().await;
}
