//! What stops, waits and the status say about real clients. `count_law` in `meridian-control` generates the fleets.

use meridian_model::KeyHash;
use rustix::process::Signal;

use crate::support::{
    CommandOutput, ManualCluster, Node, Process, file, http_get_with, meridian, signal, until,
};

const ON: &str = r#"{"cart": true, "pool": 8}"#;
const STOP: &str = "flag stop shop/live cart --now --reason INC-7";

fn run(cluster: &ManualCluster, line: &str) -> CommandOutput {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>())
}

/// The missing clients in the last table of a wait.
fn missing(waited: &CommandOutput) -> usize {
    waited.stdout.rsplit("LAGGARD").next().unwrap().matches("is missing").count()
}

#[test]
fn rejection_without_a_policy_holds_the_wait_and_shows_until_the_rollback() {
    let cluster = ManualCluster::seeded(1, ON);
    let directory = tempfile::tempdir().unwrap();
    let endpoint = cluster.nodes[0].listen.grpc.to_string();
    let _followers = ["key create shop/live", "key create shop/live --job"].map(|line| {
        let key = run(&cluster, line).ok();
        let path = directory.path().join(line.len().to_string());
        let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", key.trim())];
        let mut follow = Process::start_with(
            &variables,
            ["follow", "shop/live", path.to_str().unwrap(), "--check", "grep -q 8 {}"],
        );
        follow.line().unwrap();
        follow
    });
    let rejecting = || cluster.nodes[0].metric("meridian_config_rejecting_clients");

    let published = cluster.publish(&ON.replace('8', r#""eight""#));
    assert!(
        format!("{published:?}").contains("$.pool: it is a number and becomes a string"),
        "{published:?}"
    );
    let late = run(&cluster, "rollout wait shop/live --version 2 --until clients:100% --wait-for 1s");
    assert!(late.code == 11 && late.stderr.contains("0 of 1 "), "{late:?}");
    until("the metric has the rejection", || rejecting() == Some(1.0));
    for command in ["status", "doctor"] {
        let said = run(&cluster, command).stdout;
        assert!(
            said.contains("1 client rejects shop/live version 2") && said.contains("meridian rollback"),
            "{said}"
        );
    }

    run(&cluster, "rollback shop/live --wait clients:100%")
        .says(&["1 of 1 connected clients (100.0 %) have version 3"]);
    until("the metric is back", || rejecting() == Some(0.0));
    assert!(!run(&cluster, "status").ok().contains("rejects"));
}

#[test]
fn rejected_stop_gets_no_advice_to_roll_back_and_ends_with_its_client() {
    let cluster = ManualCluster::seeded(1, ON);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.json");
    let key = run(&cluster, "key create shop/live").ok();
    let mut follow = Process::start_with(
        &[("MERIDIAN_ENDPOINTS", &*cluster.endpoints()), ("MERIDIAN_TOKEN", key.trim())],
        ["follow", "shop/live", path.to_str().unwrap(), "--check", "grep -q true {}"],
    );
    follow.line().unwrap();
    run(&cluster, STOP).ok();
    until("the status warns", || run(&cluster, "status").stdout.contains("do not roll it back"));
    let is_listed = || run(&cluster, "rollout status shop/live").ok().contains("rejects it");
    until("the count has the rejection", is_listed);
    follow.kill();
    until("the rejection has ended", || {
        cluster.nodes[0].metric("meridian_config_rejecting_clients") == Some(0.0) && !is_listed()
    });
}

#[test]
fn hung_agent_is_missing_after_a_restart_of_its_node_and_until_its_own() {
    let mut cluster = ManualCluster::seeded(1, ON);
    let key = run(&cluster, "key create shop/live").ok();
    let mut agent = cluster.agent(0, &cluster.endpoints(), key.trim());
    agent.start_ready();
    signal(agent.pid(), Signal::STOP);
    let registry_path = cluster.nodes[0].data_dir.join("roster");
    until("the node has saved the agent", || {
        std::fs::read(&registry_path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains("shop"))
    });
    cluster.nodes[0].kill();
    cluster.nodes[0].start_ready();
    until("the agent holds the wait", || {
        let late = run(&cluster, &format!("{STOP} --wait clients:100% --wait-for 1s"));
        late.code == 11 && late.stdout.contains("is missing: it is an agent")
    });

    agent.kill();
    agent.start_ready();
    until("the agent is back", || {
        run(&cluster, STOP).ok().contains("1 of 1 connected clients have the kill switch")
    });
    agent.kill();
    until("the agent has left", || run(&cluster, STOP).ok().contains("know of no client"));
}

fn start_edge(cluster: &ManualCluster, number: usize, upstream: &str) -> Node {
    let token = run(cluster, &format!("operator create edge-{number} --role edge")).ok();
    let mut edge = cluster.edge(number, upstream, token.trim());
    edge.start_ready();
    edge
}

#[test]
fn clients_of_edges_that_stop_are_missing_until_they_appear_elsewhere() {
    let mut cluster = ManualCluster::seeded(1, ON);
    let key = run(&cluster, "key create shop/live").ok();
    let mut middle = start_edge(&cluster, 0, &cluster.endpoints());
    let mut outer = start_edge(&cluster, 1, &middle.listen.grpc.to_string());
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app");
    let endpoint = outer.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", key.trim())];
    let mut follow = Process::start_with(&variables, ["follow", "shop/live", path.to_str().unwrap()]);
    follow.line().unwrap();
    signal(follow.pid(), Signal::STOP);
    // An address counts from its second poll at a node.
    let poll_twice = |node: &Node| (0..2).for_each(|_| drop(fetch(node, &format!("{CONFIG}?since=1"), &key)));
    poll_twice(&outer);

    outer.stop();
    middle.stop();
    cluster.nodes[0].stop();
    cluster.nodes[0].start_ready();
    let late = stop_for_all(&cluster);
    assert!(late.code == 11 && late.stderr.contains("0 of 0 connected"), "{late:?}");
    assert_eq!(missing(&late), 2, "{late:?}");
    assert!(late.stdout.contains("it last polled") && !late.stdout.contains("edge "), "{late:?}");

    poll_twice(&cluster.nodes[0]);
    middle.start_ready();
    outer.start_ready();
    signal(follow.pid(), Signal::CONT);
    run(&cluster, &format!("{STOP} --wait clients:100% --wait-for 50s")).says(&["2 of 2 connected clients"]);
}

#[test]
fn edge_that_cannot_sign_off_holds_the_wait_and_keeps_its_registry() {
    let mut cluster = ManualCluster::seeded(1, ON);
    let key = run(&cluster, "key create shop/live").ok();
    let mut edge = start_edge(&cluster, 0, &cluster.endpoints());
    let mut agent = cluster.agent(1, &edge.listen.grpc.to_string(), key.trim());
    agent.start_ready();
    signal(agent.pid(), Signal::STOP);
    until("the node knows the edge", || run(&cluster, "status").ok().contains("connected"));

    cluster.nodes[0].stop();
    edge.stop();
    cluster.nodes[0].start_ready();
    let late = stop_for_all(&cluster);
    assert!(late.code == 11 && late.stdout.contains("edge "), "{late:?}");
    edge.start_ready();
    until("the agent is missing", || stop_for_all(&cluster).stdout.contains("is missing: it is an agent"));
}

#[test]
fn agent_with_an_expired_key_is_missing_until_it_has_the_new_one() {
    let cluster = ManualCluster::seeded(1, ON);
    let old = run(&cluster, "key create shop/live").ok();
    let key_file = file(&old);
    let mut agent = cluster.agent(0, &cluster.endpoints(), "");
    agent.arguments.push(format!("--token-file={}", key_file.path().display()));
    agent.start_ready();
    let new = run(&cluster, &format!("key rotate {} --overlap 1s", KeyHash::of(old.trim()).id())).ok();
    agent.wait_says("the upstream refuses the credential");
    until("the agent holds the wait", || {
        let late = run(&cluster, &format!("{STOP} --wait clients:100% --wait-for 1s"));
        late.code == 11 && late.stdout.contains("is missing: it is an agent")
    });

    let is_named = || run(&cluster, "status").ok().contains("denied clients");
    until("the status names it", is_named);

    std::fs::write(key_file.path(), new).unwrap();
    until("the agent is back", || {
        run(&cluster, STOP).ok().contains("1 of 1 connected clients have the kill switch")
    });
    assert!(!is_named());
}

/// No client registry knows the agent, as it is 15 minutes after the end of its stream.
#[test]
fn agent_with_a_rotated_key_stays_missing_after_the_revocation() {
    let cluster = ManualCluster::seeded(1, ON);
    let old = run(&cluster, "key create shop/live").ok();
    let missed = run(&cluster, &format!("key rotate {}", id_of(&old))).ok();
    let new = run(&cluster, &format!("key rotate {}", id_of(&missed))).ok();
    for key in [&old, &missed] {
        run(&cluster, &format!("key revoke {}", id_of(key))).ok();
    }
    let key_file = file(&old);
    let mut agent = cluster.agent(0, &cluster.endpoints(), "");
    agent.arguments.push(format!("--token-file={}", key_file.path().display()));
    agent.start();
    until("the agent holds the wait", || {
        let late = stop_for_all(&cluster);
        late.code == 11 && late.stdout.contains("give the agent the new key")
    });

    std::fs::write(key_file.path(), new).unwrap();
    until("the agent is back", || {
        run(&cluster, STOP).ok().contains("1 of 1 connected clients have the kill switch")
    });
}

#[test]
fn application_with_the_expired_key_gets_stops_from_a_local_agent_until_the_revocation() {
    for has_edge in [false, true] {
        let cluster = ManualCluster::seeded(1, ON);
        let [old, other] = [(); 2].map(|()| run(&cluster, "key create shop/live").ok());
        let mut edge = has_edge.then(|| start_edge(&cluster, 0, &cluster.endpoints()));
        let upstream = edge.as_ref().unwrap_or(&cluster.nodes[0]);
        let key_file = file(&old);
        let mut agent = cluster.agent(1, &upstream.listen.grpc.to_string(), "");
        agent.arguments.push(format!("--token-file={}", key_file.path().display()));
        agent.start_ready();
        let rotate = |key: &String| run(&cluster, &format!("key rotate {} --overlap 3s", id_of(key))).ok();
        let [new, _] = [&old, &other].map(rotate);
        std::fs::write(key_file.path(), &new).unwrap();
        until("the old keys have expired", || is_denied(upstream, &old) && is_denied(upstream, &other));

        run(&cluster, STOP).ok();
        let has_stop =
            |agent: &Node| fetch(agent, CONFIG, &old).1.replace(' ', "").contains(r#""cart":false"#);
        until("the old key gets the stop", || has_stop(&agent));
        until("no other expired key is served", || is_denied(&agent, &other));

        agent.kill();
        let port = agent.listen.http.port();
        agent
            .arguments
            .extend([format!("--set=listen.http=0.0.0.0:{port}"), "--set=insecure=true".to_owned()]);
        agent.start_ready();
        until("an agent on the network denies it", || is_denied(&agent, &old));

        // A new copy has the key too.
        agent.arguments.truncate(agent.arguments.len() - 2);
        for node in edge.iter_mut().chain([&mut agent]) {
            node.kill();
            std::fs::remove_dir_all(&node.data_dir).unwrap();
            node.start_ready();
        }
        assert!(has_stop(&agent));

        run(&cluster, &format!("key revoke {}", id_of(&old))).ok();
        until("the revocation has arrived", || is_denied(&agent, &old));
        assert_eq!(fetch(&agent, CONFIG, &new).0, 200);
    }
}

#[test]
fn reports_count_at_each_step_of_a_key_rotation() {
    for has_agent in [false, true] {
        for hangs_up in [false, true] {
            for end in ["revoke", "rotate --overlap 1s"] {
                rotate_key_of_follow(has_agent, hangs_up, end);
            }
        }
    }
}

/// `end` is the subcommand of `key` that ends the old key.
fn rotate_key_of_follow(has_agent: bool, hangs_up: bool, end: &str) {
    let cluster = ManualCluster::seeded(1, ON);
    let reports_count = |step: &str, bad_pool: &str| {
        let story = format!("reports count {step}; agent: {has_agent}, SIGHUP: {hangs_up}, end: {end}");
        cluster.publish(&ON.replace('8', bad_pool)).ok();
        until(&story, || run(&cluster, "rollout status shop/live").ok().contains("rejects it"));
        let waited = run(&cluster, "rollback shop/live --wait clients:100% --wait-for 2m");
        assert!(
            waited.code == 0 && waited.stdout.contains("1 of 1 connected clients"),
            "{story}: {waited:?}"
        );
    };
    let old = run(&cluster, "key create shop/live").ok();
    let key_file = file(&old);
    let key_option = format!("--token-file={}", key_file.path().display());
    let mut agent = cluster.agent(0, &cluster.endpoints(), "");
    let mut endpoint = cluster.endpoints();
    if has_agent {
        agent.arguments.push(key_option.clone());
        agent.start_ready();
        endpoint = agent.listen.grpc.to_string();
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.json");
    let mut follow = Process::start_with(
        &[("MERIDIAN_ENDPOINTS", &*endpoint)],
        ["follow", "shop/live", path.to_str().unwrap(), &key_option, "--check", "! grep -e - {}"],
    );
    follow.line().unwrap();

    let new = run(&cluster, &format!("key rotate {}", id_of(&old))).ok();
    std::fs::write(key_file.path(), new).unwrap();
    if hangs_up {
        signal(follow.pid(), Signal::HUP);
        follow.wait_says("the token is reloaded");
    }
    reports_count("in the overlap", "-1");
    run(&cluster, &format!("key {end} {}", id_of(&old))).ok();
    if has_agent && end != "revoke" {
        // The agent keeps the stream of an expired key.
        until("the old key has expired", || run(&cluster, "expired list").ok().contains(&id_of(&old)));
    } else {
        follow.wait_says("lost ");
    }
    reports_count("after the overlap", "-2");
}

#[test]
fn agent_of_a_dropped_authority_is_missing_until_it_is_trusted_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = |file: &str| directory.path().join(file).display().to_string();
    for authority in ["old", "new"] {
        meridian(&["cert", "dev", "--dir", &path(authority), "--cluster-id=acme", "--node=1=127.0.0.1"]).ok();
    }
    let trust = |authority| std::fs::copy(path(authority), path("clients.pem")).unwrap();
    trust("old/ca.pem");
    let mut cluster = ManualCluster::seeded(1, ON);
    let key = run(&cluster, "key create shop/live").ok();
    cluster.nodes[0].kill();
    cluster.nodes[0].start_with(&[
        ("MERIDIAN_TLS__CERTIFICATE_FILE", &path("new/node-1/public.pem")),
        ("MERIDIAN_TLS__KEY_FILE", &path("new/node-1/public-key.pem")),
        ("MERIDIAN_TLS__CLIENT_CA_FILE", &path("clients.pem")),
        ("MERIDIAN_TLS__CLIENT_CERTIFICATES", "optional"),
    ]);
    cluster.nodes[0].wait_ready();
    let endpoint = format!("https://{}", cluster.nodes[0].listen.grpc);
    let ca = format!("--ca={}", path("new/ca.pem"));
    let mut agent = cluster.agent(0, &endpoint, key.trim());
    agent.arguments.extend([
        ca.clone(),
        format!("--client-certificate={}", path("old/client.pem")),
        format!("--client-key={}", path("old/client-key.pem")),
    ]);
    agent.start_ready();

    trust("new/ca.pem");
    agent.wait_says("does not accept the client certificate");
    let stop = format!("{STOP} --wait clients:100% --wait-for 1s --endpoints={endpoint} {ca}");
    let late = run(&cluster, &stop);
    assert!(late.code == 11 && late.stderr.contains("is an agent that was sent away"), "{late:?}");
    assert!(fetch(&agent, CONFIG, &key).1.contains("true"));

    trust("old/ca.pem");
    until("the agent is back", || run(&cluster, &stop).code == 0);
    assert!(fetch(&agent, CONFIG, &key).1.contains("false"));
}

const CONFIG: &str = "/v1/projects/shop/environments/live/config";

fn fetch(node: &Node, path: &str, key: &str) -> (u16, String) {
    let bearer = format!("authorization: Bearer {}", key.trim());
    http_get_with(&node.listen.http.to_string(), path, &[&bearer]).unwrap()
}

fn is_denied(node: &Node, key: &str) -> bool {
    matches!(fetch(node, CONFIG, key).0, 401 | 403)
}

fn id_of(key: &str) -> String {
    KeyHash::of(key.trim()).id().to_string()
}

fn stop_for_all(cluster: &ManualCluster) -> CommandOutput {
    run(cluster, &format!("{STOP} --wait clients:100% --wait-for 1s"))
}

/// No client registry knows these clients, as it is 15 minutes after the end of a stream.
#[test]
fn client_that_asks_an_edge_with_an_expired_key_is_missing_until_the_revocation() {
    let cluster = ManualCluster::seeded(1, ON);
    let token = run(&cluster, "operator create edges --role edge").ok();
    let mut edge = cluster.edge(0, &cluster.endpoints(), token.trim());
    edge.start_ready();
    let paths = [CONFIG, "/api/client/features", "/v2/download_config_specs"];
    let [job, keys @ ..] = [" --job", "", "", ""].map(|option| {
        let key = run(&cluster, &format!("key create shop/live{option}")).ok();
        run(&cluster, &format!("key rotate {} --overlap 1s", id_of(&key))).ok();
        key
    });
    for (key, path) in
        keys.iter().zip(paths).chain([(&job, CONFIG), (&"secret-of-a-stranger".to_owned(), CONFIG)])
    {
        until("the edge denies the key", || matches!(fetch(&edge, path, key).0, 401 | 403));
    }
    until("the three services hold the wait", || {
        let late = stop_for_all(&cluster);
        late.code == 11 && missing(&late) == 3 && late.stdout.contains("is missing: it was denied")
    });
    let status = run(&cluster, "status").ok();
    for revoke in keys.map(|key| format!("key revoke {}", id_of(&key))) {
        assert!(status.contains(&revoke), "{status}");
        run(&cluster, &revoke).ok();
    }
    until("the wait ends", || stop_for_all(&cluster).code == 0);
}

#[test]
fn agent_and_edge_whose_credentials_a_restore_has_lost_are_named_and_hold_the_wait() {
    let mut cluster = ManualCluster::seeded(1, ON);
    let revoked = run(&cluster, "key create shop/live").ok();
    run(&cluster, &format!("key revoke {}", id_of(&revoked))).ok();
    let files = tempfile::tempdir().unwrap();
    let backup = files.path().join("backup").display().to_string();
    cluster.meridian(&["backup", &backup]).ok();
    let key = run(&cluster, "key create shop/live").ok();
    let token = run(&cluster, "operator create edges --role edge").ok();
    let mut agent = cluster.agent(0, &cluster.endpoints(), key.trim());
    let mut edge = cluster.edge(1, &cluster.endpoints(), token.trim());
    agent.start_ready();
    edge.start_ready();

    let node = &mut cluster.nodes[0];
    node.kill();
    std::fs::remove_dir_all(&node.data_dir).unwrap();
    meridian(&["restore", &backup, "--config", node.config.to_str().unwrap()]).ok();
    node.start_ready();
    assert_eq!(fetch(node, CONFIG, &revoked).0, 401);
    run(&cluster, "reconcile --waive --yes").ok();
    let late = stop_for_all(&cluster);
    assert!(late.code == 11 && late.stderr.contains("more to appear"), "{late:?}");
    let lost = [id_of(&key), id_of(&token)];
    let names_both = |text: &str| lost.iter().all(|id| text.contains(id)) && !text.contains(&id_of(&revoked));
    until("the wait names both", || names_both(&stop_for_all(&cluster).stderr));
    for command in ["status", "doctor"] {
        let said = run(&cluster, command).stdout;
        assert!(names_both(&said), "{said}");
    }
    assert!(fetch(&agent, CONFIG, &key).1.contains("true"));

    run(&cluster, &format!("key create shop/live --import {}", key.trim())).ok();
    let said = run(&cluster, &format!("{STOP} --wait clients:99.9% --wait-for 1m")).ok();
    assert!(said.contains("1 of 1") && !said.contains(&id_of(&key)), "{said}");
    assert!(fetch(&agent, CONFIG, &key).1.contains("false"));
}

#[test]
fn agent_counts_in_the_environment_into_which_its_key_has_moved() {
    let cluster = ManualCluster::seeded(1, ON);
    run(&cluster, "env create shop/old").ok();
    run(&cluster, "flag create shop/old banner --format flagd").ok();
    let key = run(&cluster, "key create shop/old").ok();
    let mut agent = cluster.agent(0, &cluster.endpoints(), key.trim());
    agent.start_ready();
    run(&cluster, &format!("key revoke {}", id_of(&key))).ok();
    run(&cluster, &format!("key create shop/live --import {}", key.trim())).ok();
    until("the agent has moved", || fetch(&agent, CONFIG, &key).1.contains("cart"));

    signal(agent.pid(), Signal::STOP);
    assert_eq!(stop_for_all(&cluster).code, 11);
    run(&cluster, "flag stop shop/old banner --now --reason INC-7").says(&["know of no client"]);
    signal(agent.pid(), Signal::CONT);
    until("the wait ends", || stop_for_all(&cluster).code == 0);
    assert!(fetch(&agent, CONFIG, &key).1.contains("false"));
}

#[test]
fn copy_of_another_founding_lacks_a_stop_that_has_the_number_of_its_version() {
    let mut cluster = ManualCluster::seeded(1, ON);
    cluster.publish(&ON.replace('8', "9")).ok();
    let key = run(&cluster, "key create shop/live").ok();
    let create_token = "operator create edges --role edge";
    let token = run(&cluster, create_token).ok();
    // A restore raises the revision, so that the new cluster cannot catch up during the test.
    let files = tempfile::tempdir().unwrap();
    let backup = files.path().join("backup").display().to_string();
    cluster.meridian(&["backup", &backup]).ok();
    let wipe = |node: &mut Node| {
        node.kill();
        std::fs::remove_dir_all(&node.data_dir).unwrap();
    };
    wipe(&mut cluster.nodes[0]);
    meridian(&["restore", &backup, "--config", cluster.nodes[0].config.to_str().unwrap()]).ok();
    cluster.nodes[0].start_ready();
    let mut agent = cluster.agent(0, &cluster.endpoints(), key.trim());
    let mut edge = cluster.edge(1, &cluster.endpoints(), token.trim());
    agent.start_ready();
    edge.start_ready();

    wipe(&mut cluster.nodes[0]);
    cluster.nodes[0].start_ready();
    run(&cluster, "project create shop").ok();
    run(&cluster, "env create shop/live").ok();
    cluster.publish(ON).ok();
    run(&cluster, &format!("key create shop/live --import {}", key.trim())).ok();
    edge.kill();
    edge = cluster.edge(1, &cluster.endpoints(), run(&cluster, create_token).ok().trim());
    edge.start_ready();
    agent.wait_says("has an earlier state");
    edge.wait_says("has an earlier state");
    until("the edge lags", || stop_for_all(&cluster).stdout.contains("has not received version 2"));
    let late = stop_for_all(&cluster);
    assert!(late.code == 11 && late.stdout.contains("0 of 1"), "{late:?}");
    assert!([&agent, &edge].iter().all(|copy| fetch(copy, CONFIG, &key).1.contains("true")));
}
