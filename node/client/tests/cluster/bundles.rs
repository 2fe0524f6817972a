//! Starts from a bundle.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_client::bundle::{Bundle, PublicKey, Signer};
use meridian_client::subscription::{Builder, Source};
use meridian_client::{Config, Endpoint, Subscription};

use super::support::{Act, Node, client, closed_port, eventually, pushed, stamp};

const OURS: &str = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIP3KBTpUmCOhvg7GXJAn1kXYopi37ZqY4oqIvOClpVSD\n-----END PRIVATE KEY-----\n";
const THEIRS: &str = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIEwCQB8r/0AkVNY/CgJxLTQJf+7T9JvzbOS2zdT1KRyU\n-----END PRIVATE KEY-----\n";

fn signer(pem: &str) -> Signer {
    Signer::from_pem(pem.as_bytes()).unwrap()
}

/// Writes a bundle of `shop/live`.
fn write(directory: &tempfile::TempDir, version: u64, pem: &str) -> PathBuf {
    let pushed = pushed(version).unwrap();
    let config = Config {
        release: pushed.release.unwrap(),
        freshness: pushed.freshness.unwrap_or_default(),
        document: pushed.document,
    };
    let [cluster_id, project, environment] = ["acme", "shop", "live"].map(str::to_owned);
    let file = directory.path().join("shop.bundle");
    std::fs::write(&file, Bundle { cluster_id, project, environment, config }.sign(&signer(pem))).unwrap();
    file
}

fn subscribe(endpoint: Endpoint, environment: &str, bundle: &Path, keys: &[PublicKey]) -> Builder {
    client([endpoint]).subscribe("shop", environment).bundle(bundle, keys.iter().copied())
}

fn version(subscription: &Subscription) -> i64 {
    subscription.get_or("version", 0)
}

#[tokio::test(start_paused = true)]
async fn bundle_if_newest_sets_version_floor() {
    let directory = tempfile::tempdir().unwrap();
    let (cache, keys) = (directory.path().join("shop.cache"), [signer(OURS).public_key()]);
    let bundle = write(&directory, 5, OURS);
    let alone = async |bundle: &Path| {
        let builder = subscribe(closed_port(), "live", bundle, &keys).cache_file(&cache);
        builder.wait(Duration::ZERO).init().await
    };
    let (config, source) = alone(&bundle).await;
    assert_eq!((source, version(&config)), (Source::Bundled, 5));
    assert_eq!((config.status().bundle_problem, config.status().cache_problem), (None, None));

    // It was handed out, so a restart without it does not fall behind.
    let (config, source) = alone(&write(&directory, 4, OURS)).await;
    assert_eq!((source, version(&config)), (Source::Cached, 5));
    let (config, source) = alone(&write(&directory, 6, OURS)).await;
    assert_eq!((source, version(&config)), (Source::Bundled, 6));

    let node = Node::start(Act::Serve);
    let stream = node.next_stream();
    let bundle = write(&directory, 7, OURS);
    let builder = subscribe(node.endpoint.clone(), "live", &bundle, &keys).wait(Duration::ZERO);
    let (config, _) = builder.init().await;
    stream.send(pushed(6)).await.unwrap();
    stream.send(stamp(40)).await.unwrap();
    eventually("the node is heard", || config.status().staleness.is_some()).await;
    assert_eq!((config.status().source, version(&config)), (Source::Bundled, 7), "the node is behind");
    stream.send(pushed(8)).await.unwrap();
    eventually("the node is ahead", || version(&config) == 8).await;
    assert_eq!(config.status().source, Source::Live);
}

#[tokio::test(start_paused = true)]
async fn bundle_invalid_is_reported_and_unused() {
    let directory = tempfile::tempdir().unwrap();
    let (ours, theirs) = (signer(OURS).public_key(), signer(THEIRS).public_key());
    let start = async |environment: &str, bundle: &Path, keys: &[PublicKey]| {
        let builder = subscribe(closed_port(), environment, bundle, keys).wait(Duration::ZERO);
        let (config, source) = builder.init().await;
        (source, config.status().bundle_problem.unwrap_or_default())
    };
    let bundle = write(&directory, 5, THEIRS);
    let (source, problem) = start("live", &bundle, &[ours]).await;
    assert_eq!(source, Source::Defaults);
    assert!(problem.contains("shop.bundle") && problem.contains(&theirs.to_string()), "{problem}");
    // During a key rotation both keys are trusted.
    assert_eq!(start("live", &bundle, &[ours, theirs]).await, (Source::Bundled, String::new()));

    let (source, problem) = start("test", &bundle, &[theirs]).await;
    assert_eq!(source, Source::Defaults);
    assert!(problem.contains("is of shop/live, not of shop/test"), "{problem}");

    let mut bytes = std::fs::read(&bundle).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&bundle, bytes).unwrap();
    let (source, problem) = start("live", &bundle, &[theirs]).await;
    assert_eq!(source, Source::Defaults);
    assert!(problem.contains("not the one that was signed"), "{problem}");

    let (source, problem) = start("live", &directory.path().join("absent"), &[ours]).await;
    assert_eq!(source, Source::Defaults);
    assert!(problem.contains("cannot be read"), "{problem}");
}
