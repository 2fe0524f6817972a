//! After a restore, no write lifts a lost stop.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::agent::{get, key, wait_fresh};
use super::support::{CommandOutput, ManualCluster, Node, meridian, until};

fn flags(names: &[&str], limit: u64) -> String {
    let switch = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    let mut flags = names.iter().map(|name| (*name, switch.clone())).collect::<Value>();
    flags["limit"] = json!({"state": "ENABLED", "variants": {"usual": limit}, "defaultVariant": "usual"});
    json!({"flags": flags}).to_string()
}

struct Site {
    cluster: ManualCluster,
    files: TempDir,
}

impl Site {
    /// The environments `pay/live` and `pay/web` have the flags `cart` and `limit`.
    fn new() -> Self {
        let site = Self { cluster: ManualCluster::seeded(1, "1"), files: TempDir::new().unwrap() };
        site.run("project create pay").ok();
        for at in ["pay/live", "pay/web"] {
            site.run(&format!("env create {at}")).ok();
            site.publish(at, &flags(&["cart"], 10)).ok();
        }
        site
    }

    /// `DIR` is the directory of the files.
    fn run(&self, line: &str) -> CommandOutput {
        let line = line.replace("DIR", self.files.path().to_str().unwrap());
        self.cluster.meridian(&line.split(' ').collect::<Vec<_>>())
    }

    fn publish(&self, at: &str, document: &str) -> CommandOutput {
        fs::write(self.files.path().join("flags.json"), document).unwrap();
        self.run(&format!("publish {at} DIR/flags.json --format flagd"))
    }

    fn restore(&mut self) {
        let (node, backup) = (&mut self.cluster.nodes[0], self.files.path().join("backup"));
        node.kill();
        fs::remove_dir_all(&node.data_dir).unwrap();
        meridian(&["restore", backup.to_str().unwrap(), "--config", node.config.to_str().unwrap()])
            .says(&["meridian reconcile"]);
        node.start_ready();
    }

    /// An agent that follows `upstream`, and its key.
    fn agent(&self, number: usize, upstream: &str, key_options: &[&str]) -> (Node, String) {
        let key = key(&self.cluster, key_options);
        let mut agent = self.cluster.agent(number, upstream, &key);
        agent.start_ready();
        (agent, key)
    }

    /// Repeats a dry run until it prints each part.
    fn awaits_offers(&self, parts: &[&str]) {
        until("the offers have come", || {
            let said = self.run("reconcile --dry-run");
            parts.iter().all(|part| said.stdout.contains(part))
        });
    }

    fn gets(&self, at: &str, flag: &str) -> Value {
        self.run(&format!("flag try {at} {flag} id=u1 --output json")).json()["published"]["value"].take()
    }
}

#[test]
fn edge_gives_back_the_lost_stops_and_nothing_else() {
    let mut site = Site::new();
    let token = site.run("operator create edges --role edge").ok();
    let mut edge = site.cluster.edge(0, &site.cluster.endpoints(), token.trim());
    edge.start_ready();
    let admin = format!("--token {}", site.run("operator create ann --role admin").ok().trim());
    site.run("backup DIR/backup").ok();
    let newest = flags(&["cart", "promo", "search"], 90);
    site.publish("pay/live", &newest).ok();
    site.run("flag stop pay/live cart promo").ok();
    site.run("flag stop pay/web limit --value 5").ok();
    let address = format!("http://{}", edge.listen.grpc);
    until("the edge has the stops", || {
        site.run(&format!("get pay/web --endpoints {address} {admin}")).stdout.contains("meridianStop")
    });
    site.restore();

    for line in ["flag stop pay/live cart", "flag disable pay/live cart", "rollback pay/live --to 1"] {
        let said = site.run(line);
        assert!(said.code != 0 || said.stdout.contains("unchanged"), "{said:#?}");
    }
    let locked = ["is locked", "`meridian reconcile`"];
    site.publish("pay/live", &newest).fails(1, &locked);
    site.run("env create pay/new").ok();
    site.publish("pay/new", &newest).ok();

    let first_token = site.run(&format!("reconcile --edge {address} --yes"));
    assert!(
        first_token.code == 1 && first_token.stderr.contains("meridian operator create"),
        "{first_token:#?}"
    );
    let reconcile = format!("reconcile --edge {address} {admin}");
    let unconfirmed = site.run(&reconcile);
    assert!(unconfirmed.code == 1 && unconfirmed.stderr.contains("--yes"), "{unconfirmed:#?}");
    for part in ["stop flag/cart", "stop flag/promo", "flag/limit: all users get 5", "not repeated: search"] {
        assert!(unconfirmed.stdout.contains(part), "{part}: {unconfirmed:#?}");
    }
    site.publish("pay/live", &newest).fails(1, &locked);

    site.run(&format!("{reconcile} --yes")).says(&["pay/live is unlocked", "shop/live is unlocked"]);
    assert_eq!([site.gets("pay/live", "limit"), site.gets("pay/web", "limit")], [10, 5]);
    site.publish("pay/live", &newest).ok();
    assert_eq!(["cart", "promo", "search"].map(|flag| site.gets("pay/live", flag)), [false, false, true]);
    site.run(&reconcile).says(&["no environment is locked"]);
}

fn has_stop((agent, key): &(Node, String), environment: &str) -> bool {
    get(agent, &format!("/v1/projects/pay/environments/{environment}/config"), key)
        .1
        .contains(r#""targeting":{"if":[true,"off"]}"#)
}

#[test]
fn agent_offers_the_lost_stops_and_a_later_copy_does_not_count() {
    let mut site = Site::new();
    let nodes = site.cluster.endpoints();
    let live = site.agent(0, &nodes, &["pay/live"]);
    let late_key = key(&site.cluster, &["shop/live"]);
    site.run("backup DIR/backup").ok();
    site.run("flag stop pay/live cart").ok();
    until("the agent has the stop", || has_stop(&live, "live"));
    site.restore();
    // It has only the restored version, which says nothing about a loss.
    let mut late = site.cluster.agent(1, &nodes, &late_key);
    late.start_ready();
    wait_fresh(&late, 200);

    site.awaits_offers(&[
        "pay/live, compared with version 2 of the agent at 127.0.0.1 with key",
        "stop flag/cart",
    ]);
    let unconfirmed = site.run("reconcile pay/live");
    assert!(unconfirmed.code == 1 && unconfirmed.stderr.contains("--yes"), "{unconfirmed:#?}");
    let said = site.run("reconcile --yes");
    for part in ["pay/live is unlocked", "shop/live is not reconciled: no edge or agent has offered"] {
        assert!(said.code == 1 && said.stdout.contains(part), "{part}: {said:#?}");
    }
    site.publish("pay/live", &flags(&["cart", "promo"], 10)).ok();
    until("the agent has the next version", || {
        get(&live.0, "/v1/projects/pay/environments/live/config", &live.1).1.contains("promo")
    });
    assert!(has_stop(&live, "live"));
}

#[test]
fn offer_of_an_unchanged_document_unlocks_and_that_of_a_part_does_not() {
    let mut site = Site::new();
    let in_set = flags(&["cart"], 10).replacen('{', r#"{"metadata":{"flagSetId":"web"},"#, 1);
    site.run("env create pay/part").ok();
    site.publish("pay/part", &in_set).ok();
    let nodes = site.cluster.endpoints();
    let _unchanged = site.agent(0, &nodes, &["pay/web"]);
    let part = site.agent(1, &nodes, &["pay/part", "--target", "web"]);
    site.run("backup DIR/backup").ok();
    site.run("flag stop pay/part cart").ok();
    until("the agent has the stop", || has_stop(&part, "part"));
    site.restore();

    site.awaits_offers(&["pay/web, compared with version 1", "that key reads only some of the flags"]);
    let said = site.run("reconcile --yes");
    for part in ["pay/web is unlocked", "pay/part is not reconciled"] {
        assert!(said.code == 1 && said.stdout.contains(part), "{part}: {said:#?}");
    }
}

#[test]
fn edge_that_has_lost_its_copy_passes_on_the_offer_of_its_agent() {
    let mut site = Site::new();
    let token = site.run("operator create edges --role edge").ok();
    let mut edge = site.cluster.edge(0, &site.cluster.endpoints(), token.trim());
    edge.start_ready();
    let agent = site.agent(1, &format!("http://{}", edge.listen.grpc), &["pay/live"]);
    site.run("backup DIR/backup").ok();
    site.run("flag stop pay/live cart").ok();
    until("the agent has the stop", || has_stop(&agent, "live"));
    edge.kill();
    fs::remove_dir_all(&edge.data_dir).unwrap();
    site.restore();
    edge.start_ready();

    site.awaits_offers(&["through the edge at 127.0.0.1", "pay/web is not reconciled"]);
    site.run("reconcile pay/live --yes").says(&["with 1 stop repeated"]);
    assert_eq!(site.gets("pay/live", "cart"), false);
}

#[test]
fn files_reconcile_a_paused_rollout_and_leave_other_environments_locked() {
    let mut site = Site::new();
    site.run("rollout policy set slow --stages canary --bake 1h --force").ok();
    site.run("rollout use pay/live slow").ok();
    let publisher = site.run("operator create team --role publisher").ok();
    site.publish("pay/live", &flags(&["cart"], 20)).ok();
    site.run("backup DIR/backup").ok();
    site.run("flag stop pay/live cart").ok();
    fs::create_dir(site.files.path().join("pay")).unwrap();
    fs::write(site.files.path().join("pay/live.json"), site.run("get pay/live").ok()).unwrap();
    site.restore();

    let said = site.run(&format!("reconcile pay/live --waive --yes --token {}", publisher.trim()));
    assert!(said.code == 1 && said.stdout.contains("takes an admin"), "{said:#?}");
    let said = site.run("reconcile --from DIR --yes");
    assert!(said.code == 1 && said.stdout.contains("pay/web is not reconciled"), "{said:#?}");
    site.run("rollout abort pay/live --reason wrong").ok();
    assert_eq!([site.gets("pay/live", "cart"), site.gets("pay/live", "limit")], [json!(false), json!(10)]);

    site.cluster.nodes[0].kill();
    site.cluster.nodes[0].start_ready();
    site.publish("pay/web", &flags(&["cart"], 11)).fails(1, &["is locked"]);
    fs::write(site.files.path().join("other.json"), r#"{"flags":{}}"#).unwrap();
    let foreign = site.run("reconcile pay/web --from DIR/other.json --yes");
    assert!(foreign.code == 1 && foreign.stdout.contains("none of the restored flags"), "{foreign:#?}");
    site.run("reconcile pay/web --waive --yes").ok();
    site.publish("pay/web", &flags(&["cart"], 11)).ok();
}
