//! Growing and shrinking a cluster by the advice that commands and refusals give. `node/tests/manual` types the manual.

use std::fs;
use std::net::Ipv4Addr;

use meridian::commands::dev::Ports;
use meridian_testing::Timers;
use serde_json::Value;

use crate::support::{
    CommandOutput, LAPSE, Process, SOON, Staleness, eventually, http_get, meridian_with, reserve_ports, until,
};

/// The machines are `10.1.0.5` to `10.6.0.5`.
const MACHINES: usize = 6;

const INIT: &str = "meridian init ./cluster --cluster-id acme --join-token --output json \
    --node 1=us-east/a@10.1.0.5 --node 2=eu-west/a@10.2.0.5 --node 3=ap-south/a@10.3.0.5";

/// Replaces the founders' `[raft]`. Variables cannot serve here, because `init --add` copies the settings from a file.
fn raft_section() -> String {
    let Timers { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms } =
        Timers::NO_ELECTIONS;
    format!(
        "[raft]\nheartbeat_interval_ms = {heartbeat_interval_ms}\nelection_timeout_min_ms = {election_timeout_min_ms}\n\
         election_timeout_max_ms = {election_timeout_max_ms}"
    )
}

/// An operator's shell, in which each machine is a block of ports on loopback.
struct Shell {
    ports: Ports,
    variables: Vec<(&'static str, String)>,
    daemons: Vec<Process>,
    directory: tempfile::TempDir,
}

impl Shell {
    /// Founds and starts a cluster of three regions.
    fn founded() -> Self {
        let (ports, directory) = (reserve_ports(MACHINES), tempfile::tempdir().unwrap());
        let mut shell = Self { ports, variables: Vec::new(), daemons: Vec::new(), directory };
        let made = shell.run(INIT).json();
        let text = |key: &str| made[key].as_str().unwrap().to_owned();
        let endpoints = made["endpoints"].as_array().unwrap().iter().map(|it| it.as_str().unwrap());
        shell.variables = vec![
            ("MERIDIAN_ENDPOINTS", endpoints.collect::<Vec<_>>().join(",")),
            ("MERIDIAN_TOKEN", text("operator_token")),
            ("MERIDIAN_CA", text("ca_file")),
        ];
        fs::write(shell.local("./join-token"), text("join_token")).unwrap();
        for node in 1..=3 {
            let file = shell.local(&format!("./cluster/node-{node}/node.toml"));
            fs::write(&file, fs::read_to_string(&file).unwrap().replace("[raft]", &raft_section())).unwrap();
            shell.follow(&format!("meridian serve --config ./cluster/node-{node}/node.toml"));
        }
        shell.wait_healthy();
        shell
    }

    /// Moves a path or a machine's address to this test.
    fn local(&self, word: &str) -> String {
        if let Some(path) = word.strip_prefix("./") {
            return self.directory.path().join(path).display().to_string();
        }
        (0..MACHINES).fold(word.to_owned(), |word, machine| {
            let (host, listen) = (Ipv4Addr::new(10, machine as u8 + 1, 0, 5), self.ports.of_region(machine));
            let word = word.replace(&format!("{host}:7401"), &listen.peer.to_string());
            word.replace(&host.to_string(), &listen.grpc.to_string())
        })
    }

    fn words(&self, line: &str) -> Vec<String> {
        line.strip_prefix("meridian ").unwrap().split_whitespace().map(|word| self.local(word)).collect()
    }

    fn run(&self, line: &str) -> CommandOutput {
        let variables =
            self.variables.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>();
        meridian_with(&variables, &self.words(line).iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn start(&self, line: &str) -> Process {
        Process::start_with(
            &Staleness::Never.variables(),
            self.words(line).iter().map(String::as_str).chain(["--until-stdin-closes"]),
        )
    }

    /// Types a line. A node that it starts listens afterwards.
    #[track_caller]
    fn follow(&mut self, line: &str) -> String {
        if !line.starts_with("meridian serve ") {
            return self.run(line).ok();
        }
        self.daemons.push(self.start(line));
        let machine =
            (0..MACHINES).find(|machine| line.contains(&format!("/node-{}/", machine + 1))).unwrap();
        let admin = self.ports.of_region(machine).admin.to_string();
        until("the node listens", || http_get(&admin, "/livez").is_some());
        String::new()
    }

    /// Types the commands that a command has printed as the next steps.
    fn follow_steps(&mut self, said: &str) {
        for step in said.lines().filter(|line| line.starts_with("  meridian ")) {
            self.follow(step.trim());
        }
    }

    fn wait_healthy(&self) {
        self.run("meridian status --wait healthy --timeout 2m").ok();
    }

    fn members(&self, role: &str) -> Vec<u64> {
        let list = self.run("meridian member list --output json").json();
        let members = list["members"].as_array().unwrap().iter().filter(|member| member["role"] == role);
        members.map(|member| member["id"].as_u64().unwrap()).collect()
    }
}

/// The command that a message gives in backticks.
fn advice(message: &str, beginning: &str) -> String {
    let advice = message.split('`').find(|part| part.starts_with(beginning));
    advice.unwrap_or_else(|| panic!("{beginning:?} is not advised: {message}")).to_owned()
}

#[test]
fn advice_leads_a_new_region_into_a_placement_and_out_of_it() {
    let mut shell = Shell::founded();
    shell.follow("meridian placement set us-east,eu-west,ap-south");
    let steps =
        shell.follow("meridian init ./cluster --add 4=sa-east/a@10.4.0.5 --join-token-file ./join-token");
    let (code, refusal) = shell.start("meridian serve --config ./cluster/node-4/node.toml").finish();
    assert_eq!(code, 2, "{refusal}");
    let forced = advice(&refusal, "meridian placement set");
    let refusal = shell.run(forced.strip_suffix(" --force").unwrap()).fails(1, &["no member is in region"]);
    assert_eq!(advice(&refusal, "meridian placement set"), forced);
    shell.follow(&forced);
    // A region that is in the placement needs no `--force` again.
    shell.follow("meridian placement set --repair-after 10m");
    shell.follow_steps(&steps);
    until("the node has joined", || shell.members("learner") == [4]);

    shell.daemons.pop();
    let drained = shell.run("meridian drain --region sa-east --timeout 5m --output json").json();
    assert_eq!((&drained["reached"], &drained["silent"]), (&Value::Bool(false), &serde_json::json!([4])));
    shell.run("meridian drain 4 --timeout 1s").fails(11, &["node 4 does not answer"]);
    let said = shell.follow("meridian drain --region sa-east");
    shell.follow(&advice(&said, "meridian member remove"));
    shell.wait_healthy();

    // The directory still has the removed node, whose address its successor takes.
    let added =
        shell.follow("meridian init ./cluster --add 5=sa-east/a@10.4.0.5 --join-token-file ./join-token");
    assert!(!added.contains("warning"), "{added}");
    // The command waits only 3 s for the cluster, which a busy machine can miss.
    let renewed = eventually("the cluster says which nodes it has removed", SOON, || {
        let said = shell.run("meridian cert renew ./cluster");
        (!said.stderr.contains("may include nodes that were removed")).then(|| said.ok())
    });
    assert!(renewed.contains("node-5/peer.pem") && !renewed.contains("node-4/"), "{renewed}");
}

#[test]
fn first_day_files_add_no_node_and_revive_no_token() {
    let mut shell = Shell::founded();
    shell.follow("meridian project create shop");
    let retired = shell.variables[1].1.clone();
    eventually("the first backup", SOON, || {
        shell.run("meridian doctor").stdout.contains("is lost with the machine").then_some(())
    });
    // The leader records the voters' tokens once a second.
    let ticks = |shell: &Shell| {
        shell.run("meridian status --output json").json()["nodes"][0]["applied_index"].as_u64()
    };
    let recorded_by = ticks(&shell).map(|index| index + 3);
    until("the token is recorded", || ticks(&shell) >= recorded_by);
    let made = shell.run("meridian token --output json").json();
    shell.daemons.clear();
    // The machines have their own copies of the files.
    for node in 1..=3 {
        let file = shell.local(&format!("./cluster/node-{node}/node.toml"));
        let mut settings: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
        settings["auth"]["operator_token_sha256"] = vec![made["sha256"].as_str().unwrap()].into();
        settings["backup"].as_table_mut().unwrap().insert("keep".to_owned(), 5.into());
        settings.insert("network".to_owned(), toml::toml! { http.deny = ["192.0.2.1"] }.into());
        fs::write(file.replace("node.toml", "running.toml"), settings.to_string()).unwrap();
        shell.follow(&format!("meridian serve --config ./cluster/node-{node}/running.toml"));
    }
    shell.variables[1].1 = made["token"].as_str().unwrap().to_owned();
    shell.wait_healthy();
    until("the token is retired", || {
        shell.run("meridian journal").stdout.contains("first tokens: no voter lists")
    });

    let add = "meridian init ./cluster --add 4=sa-east/a@10.4.0.5 --join-token-file ./cluster/join-token";
    shell.run(add).fails(1, &["in auth.operator_token_sha256, backup.keep, network.http.deny. "]);
    shell.run(&format!("{add} --token {retired}")).fails(1, &["this first token is retired", "--no-compare"]);
    let steps = shell.follow(&format!("{add} --no-compare"));
    shell.follow_steps(&steps);
    until("the node has joined", || shell.members("learner") == [4]);
    shell.wait_healthy();
    let asked = shell.run(&format!("meridian project list --endpoints https://10.4.0.5 --token {retired}"));
    assert!(asked.code != 0 && asked.stderr.contains("this first token is retired"), "{asked:#?}");
    shell.run("meridian doctor").says(&["node 4 lists the retired first token"]);
}

#[test]
fn node_with_other_settings_gets_no_vote_until_they_agree() {
    let mut shell = Shell::founded();
    let file = shell.local("./cluster/node-4/node.toml");
    let steps = shell.follow("meridian init ./cluster --add 4=us-east/b@10.4.0.5 --role voter");
    let right = fs::read_to_string(&file).unwrap();
    let lease_ms = Timers::NO_ELECTIONS.election_timeout_max_ms;
    let other_lease = right.replace(&format!("max_ms = {lease_ms}"), "max_ms = 45000");
    let mut wrong: toml::Table = other_lease.parse().unwrap();
    wrong.remove("auth");
    fs::write(&file, wrong.to_string()).unwrap();
    shell.follow_steps(&steps);
    shell.wait_healthy();
    let leases = format!("45000 ms and not {lease_ms}");
    shell
        .run("meridian member promote 4 --force")
        .fails(1, &["`auth.operator_token_sha256` lacks", "`raft.profile`", &leases]);
    let unfit = shell.daemons.pop();

    // The waiting node does not hold up two others.
    for site in ["5=eu-west/b@10.5.0.5", "6=ap-south/b@10.6.0.5"] {
        let steps = shell.follow(&format!("meridian init ./cluster --add {site} --role voter"));
        shell.follow_steps(&steps);
    }
    until("the two others vote", || shell.members("voter") == [1, 2, 3, 5, 6]);
    shell.run("meridian journal").says(&["node 4 differs from the leader"]);

    drop(unfit);
    fs::write(&file, other_lease).unwrap();
    shell.follow("meridian serve --config ./cluster/node-4/node.toml");
    shell.wait_healthy();
    let forced = shell.follow("meridian member replace 6 4 --force --dry-run");
    assert!(
        forced.contains("overridden by --force: node 4 differs from the leader (`raft.profile`"),
        "{forced}"
    );
    shell.daemons.pop();
    fs::write(&file, right).unwrap();
    shell.follow("meridian serve --config ./cluster/node-4/node.toml");
    shell.wait_healthy();
    shell.follow("meridian member replace 6 4");
}

#[test]
fn advice_leads_a_node_in_out_of_service_and_away() {
    let mut shell = Shell::founded();
    let doctor = |shell: &Shell, beginning: &str| {
        eventually(beginning, SOON, || {
            let said = shell.run("meridian doctor").stdout;
            said.contains(beginning).then(|| advice(&said, beginning))
        })
    };
    shell.follow("meridian init ./cluster --add 4=sa-east/a@10.4.0.5");
    let node = shell.start("meridian serve --config ./cluster/node-4/node.toml");
    node.wait_says("`meridian member add 127.");
    shell.follow(&advice(&node.said(), "meridian member add "));
    node.wait_says("ready to serve");

    shell.wait_healthy();
    let refusal = shell.run("meridian member promote 4").fails(1, &["`--force`"]);
    assert!(!refusal.contains("node 4 "), "only the even number speaks against the vote: {refusal}");
    shell.follow("meridian member promote 4 --force");
    shell.follow(&doctor(&shell, "meridian member demote").replace("NODE", "4"));
    assert_eq!(shell.members("learner"), [4]);

    shell.follow("meridian drain 4");
    shell.follow(&doctor(&shell, "meridian undrain 4"));
    shell.wait_healthy();

    drop(node);
    shell.follow(&doctor(&shell, "meridian member remove 4"));
    shell.wait_healthy();
    assert_eq!(shell.members("learner"), [0; 0]);

    shell.daemons.drain(..2);
    let refused = shell.run(&format!("meridian project create shop --deadline {LAPSE}"));
    until("the advice leads to the cause", || {
        shell.run(&advice(&refused.stderr, "meridian status")).stdout.contains("quorum lost")
    });
}
