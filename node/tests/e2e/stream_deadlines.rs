//! Streams that end at their own deadline, as those of flagd's providers do after ten minutes. `sdk/deadlines.py` has
//! the real providers.

use std::time::Duration;

use meridian_proto::flagd::SyncFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tonic::Request;

use crate::support::agent::key;
use crate::support::rollouts::words;
use crate::support::{CommandOutput, ManualCluster, Node, channel, file, until};

const AT: &str = "shop/flags";

/// The providers for Node and Python pause this long after a deadline.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq)]
enum Provider {
    /// Its deadline is much shorter than the bake time.
    Healthy,
    /// It dies of the new version, long before its deadline.
    Crashing,
}

impl Provider {
    /// Opens one stream after another.
    async fn run(self, address: String, selector: String) {
        let deadline = Duration::from_secs(if self == Self::Healthy { 4 } else { 600 });
        let mut client = FlagSyncServiceClient::new(channel(&address).await);
        loop {
            let mut request =
                Request::new(SyncFlagsRequest { selector: selector.clone(), ..Default::default() });
            request.set_timeout(deadline);
            let _ = timeout(deadline, async {
                let mut stream = client.sync_flags(request).await.unwrap().into_inner();
                while let Ok(Some(flags)) = stream.message().await {
                    if self == Self::Crashing && flags.flag_configuration.contains(r#""defaultVariant":"on""#)
                    {
                        break;
                    }
                }
            })
            .await;
            sleep(PAUSE).await;
        }
    }
}

fn publish(cluster: &ManualCluster, variant: &str, options: &str) -> CommandOutput {
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": variant});
    let document = file(json!({ "flags": { "cart": flag } }).to_string());
    let line = format!("publish {AT} {} --format flagd {options}", document.path().display());
    cluster.meridian(&words(&line))
}

/// Each rollout has its own cluster, because clients that vanish in other environments excuse a crash loop.
fn roll_out(provider: Provider, has_agent: bool) -> CommandOutput {
    let cluster = ManualCluster::seeded(1, "1");
    cluster.meridian(&["env", "create", AT]).ok();
    publish(&cluster, "off", "").ok();
    cluster
        .meridian(&words("rollout policy set default --stages r1 --bake 20s --guard service-level=off"))
        .ok();
    let key = key(&cluster, &[AT]);
    let mut agent = has_agent.then(|| cluster.agent(0, &cluster.endpoints(), &key));
    agent.iter_mut().for_each(Node::start_ready);
    let address = agent.as_ref().unwrap_or(&cluster.nodes[0]).listen.grpc.to_string();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(provider.run(address, key));
    let count = format!("rollout wait {AT} --version 1 --until regions --output json");
    until("the provider counts", || {
        let count = cluster.meridian(&words(&count)).json();
        // Until an agent has told of its provider, it counts as a client itself, and one that reports its version.
        count["updated_clients"] == 1 && count["reported_clients"] == 0
    });
    publish(&cluster, "on", "--wait --wait-for 3m")
}

#[test]
fn stream_that_ends_at_its_deadline_has_survived_and_an_earlier_end_is_a_crash() {
    std::thread::scope(|scope| {
        for has_agent in [false, true] {
            scope.spawn(move || {
                let waited = roll_out(Provider::Healthy, has_agent);
                assert!(!waited.stderr.contains("stage 1 tested nothing"), "{waited:#?}");
                waited.ok();
            });
            scope.spawn(move || {
                let waited = roll_out(Provider::Crashing, has_agent);
                assert!(waited.code == 13 && waited.stderr.contains("crash-loop"), "{waited:#?}");
            });
        }
    });
}
