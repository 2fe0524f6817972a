//! Every command that waits gives the same exit code in the same situation, and its hints do what they say.

use std::fs;
use std::thread;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::hints::advised;
use crate::support::rollouts::{REGIONS, with_policies, words};
use crate::support::{Cluster, CommandOutput, Fixture, ManualCluster, Process, signal, until};

/// Each ends with the command that waits. `DIR/live.flagd.json` has the flag at 50 %.
const COMMANDS: [&[&str]; 7] = [
    &["publish ENV DIR/live.flagd.json --format flagd --wait"],
    &["apply DIR/.. --wait"],
    &["rollback ENV --wait"],
    &["flag stop ENV cart --wait"],
    &["flag ramp ENV cart 50 --wait"],
    &["flag ramp ENV cart 50 --bake 1s --every 300ms --run true"],
    &["publish ENV DIR/live.flagd.json --format flagd", "rollout wait ENV"],
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Clients {
    None,
    Accept,
    Reject,
    /// Its check outlasts the wait.
    Slow,
}

#[derive(Clone, Copy, Debug)]
struct Situation {
    name: &'static str,
    policy: &'static str,
    clients: Clients,
    code: i32,
}

const SITUATIONS: [Situation; 6] = [
    Situation { name: "well", policy: "quick", clients: Clients::Accept, code: 0 },
    Situation { name: "no-policy", policy: "now", clients: Clients::Accept, code: 0 },
    Situation { name: "no-clients", policy: "now", clients: Clients::None, code: 0 },
    Situation { name: "rejected", policy: "now", clients: Clients::Reject, code: 13 },
    Situation { name: "slow-client", policy: "now", clients: Clients::Slow, code: 11 },
    Situation { name: "reverted", policy: "slow", clients: Clients::Reject, code: 13 },
];

const FROZEN: Situation = Situation { name: "frozen", policy: "now", clients: Clients::None, code: 11 };

fn flags(percent: u32) -> Value {
    let targeting = json!({"fractional": [["on", percent], ["off", 100 - percent]]});
    let variants = json!({"on": true, "off": false});
    json!({"flags": {"cart": {"state": "ENABLED", "variants": variants, "defaultVariant": "off", "targeting": targeting}}})
}

/// An environment for one command in one situation. Version 2 has the flag at 10 %.
struct Cell<'a> {
    cluster: &'a Cluster,
    environment: String,
    directory: TempDir,
    lines: &'static [&'static str],
    _client: Option<Process>,
}

impl<'a> Cell<'a> {
    fn new(cluster: &'a Cluster, situation: Situation, command: usize) -> Self {
        let project = format!("{}-{command}", situation.name);
        let environment = cluster.environment(&project);
        let directory = TempDir::new().unwrap();
        let files = directory.path().join("configs").join(&project);
        fs::create_dir_all(&files).unwrap();
        fs::write(files.join("live.flagd.json"), flags(50).to_string()).unwrap();
        for percent in [5, 10] {
            cluster.publish(&environment, "flagd", flags(percent).to_string(), &["--wait"]).ok();
        }
        cluster.meridian(&["rollout", "use", &environment, situation.policy]).ok();
        let client = (situation.clients != Clients::None).then(|| {
            let [file, good] = ["followed", "good"].map(|name| directory.path().join(name));
            fs::write(&good, flags(10).to_string()).unwrap();
            let check = match situation.clients {
                Clients::Reject => format!("cmp -s {{}} {} || ! echo the port is wrong", good.display()),
                Clients::Slow => {
                    format!("cmp -s {{}} {0} || while [ -e {0} ]; do sleep 0.2; done", good.display())
                }
                Clients::Accept | Clients::None => "true {}".to_owned(),
            };
            let key = cluster.key(&environment);
            let variables = [("MERIDIAN_ENDPOINTS", &*cluster.grpc[REGIONS[0]]), ("MERIDIAN_TOKEN", &key)];
            let line = ["follow", &environment, file.to_str().unwrap(), "--check", &check];
            let mut follow = Process::start_with(&variables, line);
            assert!(follow.line().unwrap().ends_with("has version 2"));
            follow
        });
        let cell = Self { cluster, environment, directory, lines: COMMANDS[command], _client: client };
        cell.run("rollout wait ENV --version 2 --until clients:100%").ok();
        cell
    }

    fn line(&self, line: &str) -> String {
        let project = self.environment.split('/').next().unwrap();
        let files = self.directory.path().join("configs").join(project);
        line.replace("ENV", &self.environment).replace("DIR", files.to_str().unwrap())
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.cluster.meridian(&words(&self.line(line)))
    }

    fn run_at(&self, endpoint: &str, line: &str) -> CommandOutput {
        self.cluster.meridian_at(endpoint, &words(&self.line(line)))
    }

    /// Runs its lines, and returns the result of the last one.
    fn wait(&self, endpoint: &str, limit: &str) -> CommandOutput {
        let (last, earlier) = self.lines.split_last().unwrap();
        for line in earlier {
            self.run_at(endpoint, line).ok();
        }
        self.run_at(endpoint, &format!("{last} --wait-for {limit}"))
    }
}

fn for_each_command<T: Send>(work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = (0..COMMANDS.len()).map(|command| scope.spawn(move || work(command))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
fn equal_situations_give_equal_exit_codes() {
    let cluster = with_policies(Cluster::start(&[]));
    let is_leader = |region: &&str| cluster.node(region)["is_leader"] == true;
    let leader = &cluster.grpc[REGIONS.into_iter().find(is_leader).unwrap()];
    for situation in SITUATIONS {
        for_each_command(|command| {
            let cell = Cell::new(&cluster, situation, command);
            let waited = cell.wait(leader, if situation.clients == Clients::Slow { "5s" } else { "2m" });
            assert_eq!(waited.code, situation.code, "{situation:?}: {waited:#?}");
            if situation.name == "rejected" {
                assert!(waited.stderr.contains("the port is wrong"), "{waited:#?}");
                cell.run(advised(&waited.stderr, "history")).says(&["cart: "]);
            } else if situation.code == 13 {
                let advice = if waited.stderr.contains("flag history") { "flag history" } else { "history" };
                cell.run(advised(&waited.stderr, advice)).says(&["cart: "]);
            }
        });
    }

    let cells = for_each_command(|command| Cell::new(&cluster, FROZEN, command));
    let staged = Cell::new(&cluster, Situation { name: "aborted", ..FROZEN }, 0);
    let frozen = REGIONS.into_iter().find(|region| cluster.grpc[*region] != *leader).unwrap();
    signal(cluster.pids[frozen], Signal::STOP);
    let hints = for_each_command(|command| {
        let cell = &cells[command];
        let waited = cell.wait(leader, "2s");
        assert_eq!(waited.code, FROZEN.code, "{waited:#?}");
        assert_eq!(advised(&waited.stderr, "drain"), format!("drain --region {frozen}"));
        let again = if waited.stderr.contains("the same command continues") {
            cell.lines[0]
        } else {
            advised(&waited.stderr, "rollout wait")
        };
        assert_eq!(cell.run_at(leader, &format!("{again} --wait-for 1s")).code, FROZEN.code, "{again}");
        again.to_owned()
    });
    for line in ["rollout use ENV slow", "publish ENV DIR/live.flagd.json --format flagd"] {
        staged.run_at(leader, line).ok();
    }
    let aborted = staged.run_at(leader, "rollout abort ENV --reason bad");
    aborted.says(&["\npending: ", &format!("in {frozen} does not answer, so its clients may not have it")]);

    cells[0].run_at(leader, &format!("drain --region {frozen}")).ok();
    for_each_command(|command| cells[command].run_at(leader, &hints[command]).ok());
    signal(cluster.pids[frozen], Signal::CONT);
}

/// Follows version 1 with this key, and rejects each text that has the word `rejected`.
fn follower(at: &Fixture, key: &str, name: &str, rejected: &str) -> Process {
    let (file, check) = (at.path(name), format!("! grep {rejected} {{}}"));
    let variables = [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", key.trim())];
    let line = ["follow", &at.environment, file.to_str().unwrap(), "--check", &check];
    let mut follow = Process::start_with(&variables, line);
    follow.line().unwrap();
    follow
}

#[test]
fn few_rejections_give_a_warning_and_many_fail_also_twice_in_a_row() {
    let at = Fixture::empty("waits-threshold");
    let publish =
        |text: &str, goal: &str| at.cluster.publish(&at.environment, "text", text, &["--wait", goal]);
    publish("good", "done").says(&["no client is connected"]);
    let key = at.cluster.key(&at.environment);
    let _clients = [("one", "-e odd -e bad"), ("two", "bad"), ("three", "bad")]
        .map(|(name, rejected)| follower(&at, &key, name, rejected));
    let _job = follower(&at, &at.run("key create ENV --job").ok(), "job", "fine");

    let fine = publish("fine", "done").says(&["3 of 3 connected clients (100.0 %) have version 2"]);
    assert!(!fine.contains("warning"), "{fine}");
    publish("odd", "done").says(&["2 of 3 connected clients", "warning: version 3 is rejected by 1 client"]);
    for text in ["bad", "still bad", "still bad"] {
        let waited = publish(text, "done");
        assert!(
            waited.code == 13 && waited.stderr.contains(&format!("the check failed: {text}")),
            "{waited:#?}"
        );
    }
    publish("bad again", "regions").ok();
}

#[test]
fn follow_with_a_token_counts_in_each_of_its_environments_and_watch_does_not() {
    let places = ["waits-token-a", "waits-token-b"].map(Fixture::empty);
    let publish = |at: &Fixture, text: &str| at.cluster.publish(&at.environment, "text", text, &["--wait"]);
    let token = places[0].run("operator create ann-follows --role reader").ok();
    let _clients = places.each_ref().map(|at| {
        publish(at, "first").ok();
        let mut watch = at.admin.start("watch ENV");
        watch.line().unwrap();
        (watch, follower(at, &token, "followed", "bad"))
    });
    for at in &places {
        publish(at, "good").says(&["1 of 1 connected clients"]);
        let waited = publish(at, "bad");
        assert!(waited.code == 13 && waited.stderr.contains("ann-follows (token "), "{waited:#?}");
    }
}

#[test]
fn follow_with_a_token_reverts_no_rollout_but_fails_its_wait() {
    let at = Fixture::empty("waits-token-staged");
    let publish = |text: &str| at.cluster.publish(&at.environment, "text", text, &["--wait"]);
    publish("first").ok();
    at.run("rollout policy set brief-for-tokens --stages solo --bake 10s --guard service-level=off").ok();
    at.run("rollout use ENV brief-for-tokens").ok();
    let _client = follower(&at, &at.cluster.operator_token, "followed", "bad");
    let waited = publish("bad");
    assert!(waited.code == 13 && waited.stderr.contains("clients reject"), "{waited:#?}");
    assert_eq!(at.run("get ENV").ok().trim(), "bad");
    at.says("rollout status ENV", 0, &["done"]);
}

#[test]
fn one_silent_client_among_several_holds_no_wait_but_two_do() {
    let at = Fixture::empty("waits-silent");
    let publish = |text: &str| at.cluster.publish(&at.environment, "text", text, &["--wait-for", "8s"]);
    publish("first").ok();
    let key = at.cluster.key(&at.environment);
    let clients = ["one", "two", "three"].map(|name| follower(&at, &key, name, "bad"));
    at.run("rollout wait ENV --until clients:100%").ok();
    signal(clients[0].pid(), Signal::STOP);
    publish("second").says(&["2 of 3 connected clients", "has no answer yet from 1 client"]);
    signal(clients[1].pid(), Signal::STOP);
    let late = publish("third");
    assert!(late.code == 11 && late.stderr.contains("no answer yet from 2 clients"), "{late:#?}");
    let rolled_back = at.admin.json("rollback ENV");
    assert_eq!(rolled_back["arrival"]["verdict"], "pending", "{rolled_back}");
    clients.iter().for_each(|client| signal(client.pid(), Signal::CONT));
    at.run("rollout wait ENV --until clients:100%").ok();
}

#[test]
fn apply_that_runs_again_still_fails_for_its_rejected_file() {
    let at = Fixture::empty("waits-again");
    at.write("ENV.text.conf", "good");
    at.run("apply DIR --wait").says(&["done: all regions serve"]);
    assert_eq!(at.run("apply DIR --wait").ok(), "");
    let client = Fixture::empty("waits-again-client");
    let key = at.cluster.key(&at.environment);
    let file = client.path("followed");
    let variables = [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", &key)];
    let line = ["follow", &at.environment, file.to_str().unwrap(), "--check", "grep good {}"];
    let mut follow = Process::start_with(&variables, line);
    follow.line().unwrap();
    at.write("ENV.text.conf", "bad");
    for _ in 0..2 {
        assert_eq!(at.run("apply DIR --wait").code, 13);
    }
}

#[test]
fn wait_for_clients_judges_the_newest_version_and_repeats_its_goal() {
    let at = Fixture::empty("waits-newest");
    let wait = "rollout wait ENV --until clients:100% --wait-for 1s";
    at.run(wait).fails(3, &["has no version"]);
    let publish =
        |text: &str, options: &[&str]| at.cluster.publish(&at.environment, "text", text, options).ok();
    publish("good", &[]);
    let _client = follower(&at, &at.cluster.key(&at.environment), "followed", "bad");
    publish("bad", &[]);
    let late = at.run(wait);
    assert_eq!(late.code, 11, "{late:#?}");
    let again = format!("{} --wait-for 1s", advised(&late.stderr, "rollout wait"));
    assert_eq!(at.run(&again).code, 11);

    publish("good again", &["--wait"]);
    at.run("rollout use ENV slow").ok();
    publish("untested", &[]);
    at.run("rollout abort ENV --reason doubt").ok();
    assert_eq!(at.run(wait).code, 13);
    publish("urgent", &["--now", "--reason", "INC-1", "--wait"]);
    at.run(wait).says(&["have version 6"]);
}

#[test]
fn check_refuses_a_token_that_cannot_report() {
    let at = Fixture::staged("waits-reader", "json", "[1]");
    let reader = at.operator("waits-reads --role reader --project waits-reader");
    for option in ["", "--follow"] {
        reader.run(&format!("rollout check ENV errors --run true {option}")).fails(6, &["publisher"]);
    }
}

#[test]
fn healthy_fleet_with_an_agent_and_an_edge_gives_no_warning() {
    let cluster = ManualCluster::seeded(1, "[1]");
    let secret = |line: &str| cluster.meridian(&words(line)).ok().trim().to_owned();
    let key = secret("key create shop/live");
    let mut edge = cluster.edge(0, &cluster.endpoints(), &secret("operator create edge --role edge"));
    let mut agent = cluster.agent(1, &cluster.endpoints(), &key);
    let directory = TempDir::new().unwrap();
    let _clients = [&mut edge, &mut agent].map(|node| {
        node.start_ready();
        let (endpoint, file) =
            (node.listen.grpc.to_string(), directory.path().join(node.listen.grpc.port().to_string()));
        let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", &key)];
        let mut follow = Process::start_with(&variables, ["follow", "shop/live", file.to_str().unwrap()]);
        follow.line().unwrap();
        follow
    });
    until("both clients are counted", || secret("rollout status shop/live").contains("2 of 2"));
    let file = directory.path().join("next");
    fs::write(&file, "[2]").unwrap();
    let said = secret(&format!("publish shop/live {} --format json --wait", file.display()));
    assert!(said.ends_with("2 of 2 connected clients (100.0 %) have version 2"), "{said}");
}
