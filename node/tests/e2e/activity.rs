//! What the console learns from the audit log, and the steps that it takes on the queue.

use serde_json::{Value, json};
use uuid::Uuid;

use crate::admin_routes::Port;
use crate::support::{Fixture, until};

struct Team {
    at: Fixture,
    project: &'static str,
}

impl Team {
    /// Has the flags `cart` and `banner`, which nobody gets.
    fn new(project: &'static str) -> Self {
        let at = Fixture::empty(project);
        for flag in ["cart", "banner"] {
            at.run(&format!("flag create ENV {flag} --format flagd --share 0")).ok();
        }
        Self { at, project }
    }

    fn person(&self, name: &str) -> Port<'static> {
        let line = format!("operator create {name} --role publisher --project {} --approver", self.project);
        Port::new(&self.at.cluster.admin["solo"], &self.at.run(&line).ok())
    }

    fn route(&self, name: &str) -> String {
        format!("/{name}/{}", self.at.environment)
    }

    /// Returns the number of the change.
    fn request(&self, by: &Port<'_>, flag: &str, share: u32, message: &str) -> u64 {
        let adjust = json!({ flag: { "set_share": { "number": 1, "share": share } } });
        let body = json!({ "adjust": adjust, "queue": true, "message": message });
        by.post(&self.route("objects"), &body.to_string(), 200)["queued"]["change"]["number"]
            .as_u64()
            .unwrap()
    }

    /// The queue as a page sees it.
    fn look(&self, by: &Port<'_>) -> Value {
        let pending = by.get(&format!("/console/pending/{}", self.project), 200)["environments"][0].take();
        let seen = |it: &Value| json!({ "number": it["number"], "steps_done": it["steps_done"], "halted_ms": it["halted_ms"] });
        let changes: Vec<_> = pending["queue"].as_array().unwrap().iter().map(seen).collect();
        json!({ "version": pending["version"], "changes": changes })
    }

    #[track_caller]
    fn step(&self, by: &Port<'_>, action: &Value, seen: &Value, status: u16) -> Value {
        let body = json!({ "action": action, "seen": seen, "reason": "fine", "request_id": Uuid::new_v4().to_string() });
        by.post(&self.route("console/queue"), &body.to_string(), status)
    }

    /// Newest first.
    fn rows(&self, by: &Port<'_>, query: &str) -> Vec<Value> {
        let page = by.get(&format!("/console/activity/{}?{query}", self.project), 200);
        page["rows"].as_array().unwrap().clone()
    }
}

fn titles(rows: &[Value]) -> Vec<&str> {
    rows.iter().map(|row| row["title"].as_str().unwrap()).collect()
}

fn name(person: &Value) -> &str {
    person.as_str().unwrap().split(' ').next().unwrap()
}

#[test]
fn changes_that_share_a_version_each_have_their_own_people() {
    let team = Team::new("activity-people");
    let [ann, bob, lead] = ["ann", "bob", "lead"].map(|name| team.person(name));
    team.at.run("env set ENV --approvals on").ok();
    let numbers = [team.request(&ann, "cart", 10, "first"), team.request(&bob, "banner", 20, "second")];
    let declined = team.request(&bob, "banner", 90, "all");
    team.step(&lead, &json!({ "remove": declined }), &team.look(&lead), 200);
    team.step(&lead, &json!("pause"), &team.look(&lead), 200);
    for number in numbers {
        team.step(&lead, &json!({ "approve": number }), &team.look(&lead), 200);
    }
    team.step(&lead, &json!("resume"), &team.look(&lead), 200);
    until("both are published", || team.look(&lead)["changes"] == json!([]));

    let rows = team.rows(&lead, "");
    let told = |row: &Value| {
        let objects = row["release"]["objects"].as_array().unwrap();
        let ids: Vec<_> = objects.iter().map(|it| &it["id"]).collect();
        json!([name(&row["author"]), name(&row["approver"]), row["reason"], row["version"], ids])
    };
    assert_eq!(told(&rows[0]), json!(["bob", "lead", "second", 3, ["flag/banner"]]));
    assert_eq!(told(&rows[1]), json!(["ann", "lead", "first", 3, ["flag/cart"]]));
    assert_eq!(rows[2]["title"], "Queue resumed");
    // The flag `banner` has "ann" in its name.
    let own = ["Published from the queue", "Approved", "Paused", "Queued"];
    assert_eq!(titles(&team.rows(&lead, "author=ann")), own);
    assert_eq!(titles(&team.rows(&lead, &format!("change={}", numbers[1]))), own);
    let dropped = &team.rows(&lead, &format!("change={declined}"))[0];
    assert_eq!((name(&dropped["author"]), name(&dropped["actor"])), ("bob", "lead"));
    assert!(dropped["what"].as_str().unwrap().ends_with("removed it: fine"), "{dropped}");
    assert!(rows.iter().any(|row| row["action"] == "set-approvals" && row["what"] == "on"));
}

#[test]
fn stop_that_changes_no_value_and_the_end_of_a_rollout_have_rows() {
    let team = Team::new("activity-stops");
    let ann = team.person("ann");
    team.at.run("rollout use ENV slow").ok();
    team.at.run("flag ramp ENV cart 100").ok();
    team.at.run("flag stop ENV cart --reason INC-1").ok();
    let stop = &team.rows(&ann, "flag=cart")[0];
    let description = |side: &Value| side["objects"][0]["description"].as_str().unwrap().to_owned();
    assert!(description(&stop["release"]).contains("everybody → nobody"), "{stop}");
    assert!(!description(&stop["release"]["elsewhere"]).contains("everybody"), "{stop}");
    team.at.run("rollout abort ENV --reason broken").ok();
    let rollout = team.rows(&ann, "rollout=3");
    assert_eq!(titles(&rollout), ["Rollout aborted", "Stage begun", ""]);
    assert_eq!(rollout[0]["reason"], "broken");

    let plain = Team {
        at: Fixture::staged("activity-plain", "json", r#"{"sale": false}"#),
        project: "activity-plain",
    };
    plain.at.run("flag stop ENV sale --reason INC-2").ok();
    let stop = &plain.rows(&plain.person("bob"), "flag=sale")[0];
    assert_eq!(json!([stop["title"], stop["reason"], stop["version"]]), json!(["Stopped", "INC-2", null]));
}

#[test]
fn leader_refuses_a_step_on_a_queue_that_has_moved_on() {
    let team = Team::new("activity-seen");
    let [ann, lead] = ["ann", "lead"].map(|name| team.person(name));
    let refusal = |action: Value, seen: &Value| team.step(&lead, &action, seen, 409)["error"].take();
    team.at.run("flag ramp ENV banner 100").ok();
    team.at.run("flag disable ENV banner").ok();
    team.at.run("env set ENV --approvals on").ok();
    let number = team.request(&ann, "cart", 50, "half");
    let details = lead.get(&format!("{}?number={number}", team.route("console/queue")), 200);
    assert_eq!(details["outcome"]["changed"][0]["after"], "50 %", "{details}");

    let seen = team.look(&lead);
    team.at.run("env set ENV --approvals off").ok();
    team.at.run("flag allow ENV cart u-1").ok();
    let refused = refusal(json!({ "approve": number }), &seen);
    assert!(refused.as_str().unwrap().starts_with("flag/cart changed after version 4"), "{refused}");

    let seen = team.look(&lead);
    team.at.run("queue pause ENV --reason freeze").ok();
    assert_eq!(refusal(json!("resume"), &seen), format!("change {number} was paused meanwhile"));
    team.step(&lead, &json!({ "remove": number }), &seen, 200);

    let until_ms = meridian_serve::now_ms() + 3_600_000;
    let sale = json!({ "active": { "banner": true }, "until_ms": until_ms }).to_string();
    let sale = ann.post(&team.route("objects"), &sale, 200)["queued"]["change"]["number"].take();
    until("the sale has begun", || team.look(&lead)["changes"][0]["steps_done"] == 1);
    let before = json!({ "version": 5, "changes": [{ "number": sale, "steps_done": 0 }] });
    assert_eq!(
        refusal(json!({ "remove": sale }), &before),
        format!("change {sale} has made a step meanwhile")
    );
    assert_eq!(team.look(&lead)["changes"][0]["number"], sale);
}

#[test]
fn route_starts_the_ramp_that_the_command_would() {
    let team = Team::new("activity-ramp");
    let ann = team.person("ann");
    let start = |id: &str, steps: Value, status| {
        let ramp =
            json!({ "id": id, "steps": steps, "bake_ms": 3_600_000, "check": "errors", "users": "of_rule" });
        ann.post(&team.route("objects"), &json!({ "ramp": ramp }).to_string(), status)
    };
    let by_route = start("flag/cart", json!([1, 10, 100]), 200);
    let by_command = team.at.admin.json("flag ramp ENV banner 1,10,100 --bake 1h --require errors");
    assert_eq!(by_route["queued"]["change"]["ramp"]["shares"], json!([0.0, 1.0, 10.0, 100.0, 100.0]));
    assert_eq!(by_route["queued"]["change"]["ramp"], by_command["queued"]["change"]["ramp"]);

    start("flag/cart", json!([10, 5]), 400);
    start("flag/none", json!([10]), 404);
    team.at.run("flag stop ENV cart --reason INC-3").ok();
    assert!(
        start("flag/cart", json!([10]), 409)["error"].as_str().unwrap().contains("never switches a flag on")
    );
}
