//! Cross-origin requests to the HTTP listener.

use meridian_proto::config::Format;

use crate::daemon::{Cluster, ask, get};
use crate::node::KEY;

const PATH: &str = "/v1/projects/shop/environments/live/config";
const SHOP: &str = "https://shop.example";

#[tokio::test]
async fn page_reads_config_only_from_allowed_origin() {
    futures::join!(
        check(&[], None),
        check(&[("http.allowed_origins", "https://blog.example")], None),
        check(&[("http.allowed_origins", "https://blog.example, https://shop.example/")], Some(SHOP)),
        check(&[("http.allowed_origins", "*")], Some("*")),
    );
}

async fn check(settings: &[(&str, &str)], allowed: Option<&str>) {
    let cluster = Cluster::start(&["a"], settings).await;
    cluster.publish(Format::Json, "1").await;
    let (address, origin) = (cluster.nodes[0].listen.http, ("origin", SHOP));
    let wishes = [
        origin,
        ("access-control-request-method", "GET"),
        ("access-control-request-headers", "authorization"),
    ];
    let preflight = ask(address, &format!("OPTIONS {PATH}"), &wishes, b"").await;
    let config = get(address, PATH, &[origin, ("authorization", &format!("Bearer {KEY}"))]).await;
    let refusal = get(address, PATH, &[origin]).await;
    assert_eq!((config.status, refusal.status), (200, 401));
    for answer in [&preflight, &config, &refusal] {
        assert_eq!(answer.header("access-control-allow-origin"), allowed, "{settings:?}: {answer:?}");
    }
    if allowed.is_some() {
        assert_eq!(preflight.status, 200);
        assert_eq!(preflight.header("access-control-allow-headers"), Some("authorization"));
        assert_eq!(config.header("access-control-expose-headers"), Some("*"));
    }
    cluster.stop().await;
}
