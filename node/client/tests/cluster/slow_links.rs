//! A slow link is not a dead one.

use std::time::Duration;

use meridian_client::proto::admin::PublishRequest;
use meridian_client::{Client, Keepalive, Options};

use super::proxy::Proxy;
use super::support::{Act, Node};

#[tokio::test(start_paused = true)]
async fn change_succeeds_although_the_round_trip_exceeds_the_ping_timeout() {
    let ms = Duration::from_millis;
    let node = Node::start(Act::Serve);
    let proxy = Proxy::delaying(node.address, ms(150));
    let keepalive = Keepalive { interval: ms(20), timeout: ms(100) };
    let client = Client::new(Options { keepalive, ..Options::new([proxy.address.into()]) }).unwrap();
    client.publish(PublishRequest::default()).await.unwrap();
    assert!(node.connections() > 1, "no ping has expired");
}
