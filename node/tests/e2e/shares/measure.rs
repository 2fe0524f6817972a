//! The benchmarks of `just bench-shares`. Each prints median times, and fails if one has more than doubled.

use std::fs;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use meridian_proto::admin::CreateProjectRequest;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use super::{Call, Tenant, environment, publish};
use crate::support::{Cluster, admin, bearer};

const FLOODING_CLIENTS: usize = 64;

/// Outlasts the burst of a flood.
const WARM_UP: Duration = Duration::from_secs(3);

const PUBLISHES: usize = 101;
const PUBLISH_PAUSE: Duration = Duration::from_millis(23);

const COMMANDS: usize = 15;

#[derive(Default)]
struct Ratios(Vec<f64>);

impl Ratios {
    fn add(&mut self, what: &str, mut times: [Vec<Duration>; 2]) {
        times.iter_mut().for_each(|times| times.sort_unstable());
        let [base, other] = times.each_ref().map(|times| times[times.len() / 2]);
        let [base_p90, other_p90] = times.each_ref().map(|times| times[times.len() * 9 / 10]);
        let ratio = other.div_duration_f64(base);
        println!(
            "{what}: {base:.1?} and {other:.1?}, ratio {ratio:.2} (p90 {base_p90:.1?} and {other_p90:.1?})"
        );
        self.0.push(ratio);
    }

    fn check(self) {
        assert!(self.0.iter().all(|ratio| *ratio <= 2.0), "{:.2?}", self.0);
    }
}

#[test]
#[ignore = "a benchmark"]
fn publish_beside_a_flood() {
    let cluster = Cluster::start(&["--regions", "solo"]);
    let [loud, calm] = ["loud", "calm"].map(|project| Tenant::new(&cluster, project));
    let (runtime, flooding) = (Runtime::new().unwrap(), Runtime::new().unwrap());
    let mut client = runtime.block_on(admin(cluster.solo()));
    let mut number = 0;
    let mut times = |warm_up| {
        let measured_from = Instant::now() + warm_up;
        let mut times = Vec::new();
        while times.len() < PUBLISHES {
            number += 1;
            let began = Instant::now();
            runtime.block_on(client.publish(bearer(&calm.token, publish("calm", "live", number)))).unwrap();
            times.extend((began >= measured_from).then(|| began.elapsed()));
            runtime.block_on(async { sleep(PUBLISH_PAUSE).await });
        }
        times
    };
    let mut ratios = Ratios::default();
    for call in [Call::Publish, Call::DryRun, Call::Refused, Call::Environment, Call::Id, Call::LargePublish]
    {
        let alone = times(WARM_UP);
        // A node refuses more large requests at once, and the generator would then compete for the processors.
        let clients = if matches!(call, Call::LargePublish) { 4 } else { FLOODING_CLIENTS };
        let _flood = loud.flood(&flooding, &[call], clients);
        ratios.add(&format!("a publish alone and beside {clients} x {call:?}"), [alone, times(WARM_UP)]);
    }
    ratios.check();
}

/// Adds projects of ten environments with a release each.
fn fill(runtime: &Runtime, cluster: &Cluster, environments: usize) {
    let client = runtime.block_on(admin(cluster.solo()));
    let token = &cluster.operator_token;
    let fill_project = |number| {
        let mut client = client.clone();
        async move {
            let project = format!("p{number}");
            let request = CreateProjectRequest { project: project.clone(), ..Default::default() };
            client.create_project(bearer(token, request)).await.unwrap();
            for name in (0..10).map(|number| format!("e{number}")) {
                client.create_environment(bearer(token, environment(&project, &name))).await.unwrap();
                client.publish(bearer(token, publish(&project, &name, 1))).await.unwrap();
                // Keeps the calls below the node's limit for one address.
                sleep(Duration::from_millis(10)).await;
            }
        }
    };
    runtime.block_on(stream::iter(0..environments / 10).for_each_concurrent(20, fill_project));
}

#[test]
#[ignore = "a benchmark"]
fn commands_among_many_environments() {
    let runtime = Runtime::new().unwrap();
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("shop")).unwrap();
    for number in 0..10 {
        fs::write(directory.path().join(format!("shop/e{number}.json")), "[1]").unwrap();
    }
    let path = directory.path().display();
    let clusters = [(); 2].map(|()| Cluster::start(&["--regions", "solo"]));
    let tenants = clusters.each_ref().map(|cluster| Tenant::new(cluster, "shop"));
    // The rest is for `shop` and the sample project, and for what each project must leave free.
    for (tenant, environments) in tenants.iter().zip([1_950, 19_950]) {
        tenant.run(&format!("apply {path}")).ok();
        for number in 0..COMMANDS {
            tenant.run(&format!("env create shop/old-{number}")).ok();
        }
        fill(&runtime, tenant.cluster, environments);
    }
    let admins = clusters.each_ref().map(|cluster| Tenant {
        cluster,
        project: "shop",
        token: cluster.operator_token.clone(),
    });
    let mut ratios = Ratios::default();
    for (what, tenants, line) in [
        ("status", &admins, "status".to_owned()),
        ("plan by a project's admin", &tenants, format!("plan {path}")),
        ("plan by a cluster admin", &admins, format!("plan {path}")),
        ("env delete", &tenants, "env delete shop/old-NUMBER".to_owned()),
    ] {
        let mut times = [Vec::new(), Vec::new()];
        // The clusters alternate, so that other work on the machine slows both alike.
        for number in 0..COMMANDS {
            for (tenant, times) in tenants.iter().zip(&mut times) {
                let began = Instant::now();
                tenant.run(&line.replace("NUMBER", &number.to_string())).ok();
                times.push(began.elapsed());
            }
        }
        ratios.add(&format!("{what} among 2,000 and 20,000 environments"), times);
    }
    ratios.check();
}
