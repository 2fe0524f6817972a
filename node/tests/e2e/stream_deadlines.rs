//! Streams that end at their own deadline, as those of flagd's providers do after ten minutes.

use std::time::Duration;

use meridian_proto::flagd::SyncFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tonic::Request;

use crate::support::agent::key;
use crate::support::rollouts::words;
use crate::support::{CommandOutput, ManualCluster, Node, channel, file, until};

const LIFE: Duration = Duration::from_secs(4);
/// A crashed process needs this long to start again. A node waits longer for the stream that continues one.
const PAUSE: Duration = Duration::from_secs(2);

/// Opens one stream after another. Each announces `deadline`, and lasts for `LIFE`.
async fn provider(address: String, selector: String, deadline: Duration) {
    let mut client = FlagSyncServiceClient::new(channel(&address).await);
    loop {
        let mut request = Request::new(SyncFlagsRequest { selector: selector.clone(), ..Default::default() });
        request.set_timeout(deadline);
        let _ = timeout(LIFE, async {
            let mut stream = client.sync_flags(request).await.unwrap().into_inner();
            while let Ok(Some(_)) = stream.message().await {}
        })
        .await;
        sleep(PAUSE).await;
    }
}

fn publish(cluster: &ManualCluster, environment: &str, variant: &str, options: &str) -> CommandOutput {
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": variant});
    let document = file(json!({ "flags": { "cart": flag } }).to_string());
    let line = format!("publish {environment} {} --format flagd {options}", document.path().display());
    cluster.meridian(&words(&line))
}

#[test]
fn stream_that_ends_at_its_deadline_is_continued_and_an_earlier_end_is_a_crash() {
    let cluster = ManualCluster::seeded(1, "1");
    cluster
        .meridian(&words("rollout policy set default --stages r1 --bake 20s --guard service-level=off"))
        .ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let roll_out = |environment: &str, spare: Option<usize>, deadline: Duration| {
        cluster.meridian(&["env", "create", environment]).ok();
        publish(&cluster, environment, "off", "").ok();
        let key = key(&cluster, &[environment]);
        let mut agent = spare.map(|spare| cluster.agent(spare, &cluster.endpoints(), &key));
        agent.iter_mut().for_each(Node::start_ready);
        let address = agent.as_ref().unwrap_or(&cluster.nodes[0]).listen.grpc.to_string();
        let provider = runtime.spawn(provider(address, key, deadline));
        let count = format!("rollout wait {environment} --version 1 --until regions --output json");
        until("the provider counts", || cluster.meridian(&words(&count)).json()["updated_clients"] != 0);
        let waited = publish(&cluster, environment, "on", "--wait --wait-for 3m");
        provider.abort();
        waited
    };
    let ten_minutes = Duration::from_secs(600);
    std::thread::scope(|scope| {
        for (environment, spare) in [("shop/direct", None), ("shop/agent", Some(0))] {
            scope.spawn(move || {
                let waited = roll_out(environment, spare, LIFE);
                assert!(!waited.stderr.contains("stage 1 tested nothing"), "{waited:#?}");
                waited.ok();
            });
        }
        for (environment, spare) in [("shop/crashes", None), ("shop/agent-crashes", Some(1))] {
            scope.spawn(move || {
                let waited = roll_out(environment, spare, ten_minutes);
                assert!(waited.code == 13 && waited.stderr.contains("crash-loop"), "{waited:#?}");
            });
        }
    });
}
