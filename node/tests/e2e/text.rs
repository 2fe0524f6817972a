//! The format `text`. `node/tests/text` has a real nginx.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::json;

use crate::support::{Fixture, ManualCluster, SOON, file, http_exchange, http_get_with, until};

/// What editors make of a file, and texts that look like JSON or a page.
const FORMS: [&str; 7] = [
    "a: 1\n",
    "\u{feff}a: 1\r\nb: ü\r\n",
    "\ta: 1 \rb\0\u{1a}",
    "{ \"a\": true }\n",
    "{\"a\": [ // open",
    "<script>alert(1)</script>",
    "",
];

const PAY: &str = r#"{"pay":true}"#;

#[test]
fn text_comes_back_byte_for_byte_on_each_path() {
    let at = Fixture::empty("text-forms");
    let authorization = format!("authorization: Bearer {}", at.cluster.key(&at.environment));
    let http = &at.cluster.http["solo"];
    let config = format!("GET /v1/projects/{}/config", at.environment.replace('/', "/environments/"));
    let _follow = at.admin.start("follow ENV DIR/followed");
    for form in FORMS {
        at.cluster.publish(&at.environment, "text", form, &["--accept", "emptied"]).ok();
        assert_eq!(at.run("get ENV").ok(), form);
        assert_eq!(at.admin.json("get ENV")["document"], form);
        until("the file has it", || fs::read_to_string(at.path("followed")).is_ok_and(|it| it == form));

        let response = http_exchange(http, &config, &[&authorization], "").unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.contains("text/plain; charset=utf-8") && head.contains("nosniff"), "{head}");
        assert_eq!(body, form);

        let mut stream = TcpStream::connect(http).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        write!(stream, "{config}/stream HTTP/1.1\r\nhost: a\r\n{authorization}\r\n\r\n").unwrap();
        let data = BufReader::new(stream).lines().map(Result::unwrap).find(|line| line.starts_with("data: "));
        assert_eq!(data, Some(format!("data: {}", json!(form))));
    }
    at.says("diff ENV 1 2", 0, &["-a: 1\n+\\ufeffa: 1\\u000d\n"]);
    at.says("diff ENV 3 4", 0, &["-\ta: 1", "+{ \"a\": true }\n"]);
    at.run("rollback ENV --to 2").ok();
    assert_eq!(at.run("get ENV").ok(), FORMS[1]);
}

#[test]
fn text_refusals_name_the_way_out() {
    let at = Fixture::empty("text-refusals");
    at.write("app.toml", "port = 1\n");
    let refusal = at.run("publish ENV DIR/app.toml --format json").fails(5, &["--format text"]);
    at.run(refusal.rsplit_once("run: meridian ").unwrap().1).ok();

    at.run("flag stop ENV port --now --reason test").fails(1, &["meridian rollback"]);
    at.run("key create ENV --target web").fails(1, &["has no targets"]);
    at.run("get ENV --target web").fails(1, &["is text"]);
    at.cluster.publish(&at.environment, "text", "\n", &[]).fails(5, &["--accept emptied"]);
    fs::write(at.path("app.toml"), b"\xff\xfea\0").unwrap();
    at.run("publish ENV DIR/app.toml --format text").fails(5, &["UTF-16"]);
}

#[test]
fn text_from_git_does_not_undo_a_rollback() {
    let at = Fixture::empty("text-git");
    for text in ["\u{feff}port: 1\r\n", "port: 2\n"] {
        at.write("ENV.text.yaml", text);
        at.run("apply DIR").ok();
        assert_eq!(at.run("get ENV").ok(), text);
    }
    at.run("rollback ENV").ok();
    at.run("apply DIR").fails(5, &["--again"]);
    let colleague = at.operator("text-git-ann --role publisher --project text-git");
    let refusal = colleague
        .run(&format!("publish ENV {} --format text", at.path("text-git/live.text.yaml").display()))
        .fails(5, &["rolled the document back", "--again"]);
    assert!(!refusal.contains("--keep-pins"), "{refusal}");
    at.write("ENV.text.yaml", "port:  2\n");
    at.says("plan DIR", 2, &["+port:  2"]);
    at.run("apply DIR").ok();

    at.cluster.publish(&at.environment, "text", "port: 3", &[]).ok();
    at.run("rollback ENV").ok();
    let again = at.cluster.publish(&at.environment, "text", "port: 3", &["--again"]);
    again.says(&["`meridian rollback text-git/live --to 6`"]);
}

#[test]
fn stop_holds_beside_a_text_and_again_when_its_flag_returns() {
    let flagd =
        r#"{"flags":{"pay":{"state":"ENABLED","defaultVariant":"on","variants":{"on":true,"off":false}}}}"#;
    let text = ("text", "pay: true\n");
    for (format, on, off) in [
        ("json", PAY, PAY.replace("true", "false")),
        (
            "flagd",
            flagd,
            flagd.replace("false}", r#"false},"targeting":{"if":[true,"off"]},"meridianStop":{}"#),
        ),
    ] {
        for [(from, old), (to, new)] in [[(format, on), text], [text, (format, on)]] {
            let at = Fixture::staged(&format!("{from}-to-{to}"), from, old);
            at.cluster.publish(&at.environment, to, new, &["--accept", "format"]).ok();
            at.says("flag stop ENV pay --now --reason test --wait", 1, &["NOT STOPPED", "format text"]);
            let versions = [3, 4].map(|version| at.run(&format!("get ENV --version {version}")).ok());
            assert_eq!(versions, [old, new].map(|it| it.replace(on, &off)));
            if to == "text" {
                at.finish_rollout();
            } else {
                at.run("rollout abort ENV --reason test").ok();
            }
            let options = ["--accept", "format", "--again", "--now", "--reason", "test"];
            at.cluster.publish(&at.environment, "text", "pay: 1\n", &options).says(&["stop/no-flag"]);
            at.cluster.publish(&at.environment, format, on, &options).ok();
            assert_eq!(at.run("get ENV").ok(), off);
            at.run("flag resume ENV pay --now --again --reason test").ok();
            assert_eq!(at.run("get ENV").ok(), on);
        }
    }
}

#[test]
fn text_undoes_a_kill_switch_or_a_stop_only_by_name() {
    let at = Fixture::empty("text-pins");
    at.cluster.publish(&at.environment, "json", PAY, &[]).ok();
    let colleague = at.operator("text-pins-ann --role publisher --project text-pins");
    colleague.run("flag disable ENV pay --now --reason test").ok();
    at.write("ENV.text.yaml", FORMS[1]);
    for write in ["apply DIR", "publish ENV DIR/ENV.text.yaml --format text"] {
        at.run(&format!("{write} --accept format")).fails(4, &["--over entry/pay"]);
    }
    at.run("apply DIR --accept format --over entry/pay").ok();

    at.cluster.publish(&at.environment, "json", r#"{"a":{"b":true}}"#, &["--accept", "format"]).ok();
    at.run("flag stop ENV a.b").ok();
    at.says("rollback ENV --to 3 --accept format", 0, &["stop/no-flag"]);
    at.says("flag resume ENV a.b", 0, &["the kill switch ends"]);
    assert_eq!(at.run("get ENV").ok(), FORMS[1]);
}

#[test]
fn text_reaches_edges_and_agents_and_outlasts_their_restart() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok();
    let token = cluster.meridian(&["operator", "create", "edges", "--role", "edge"]).ok();
    let upstream = cluster.endpoints();
    let mut relays = [cluster.edge(0, &upstream, token.trim()), cluster.agent(1, &upstream, key.trim())];
    let text = file(FORMS[1]);
    let path = text.path().to_str().unwrap();
    cluster.meridian(&["publish", "shop/live", path, "--format", "text", "--accept", "format"]).ok();
    let authorization = format!("authorization: Bearer {}", key.trim());
    let mut restart_and_read = || {
        for relay in &mut relays {
            relay.start_ready();
            let config = "/v1/projects/shop/environments/live/config";
            let served = http_get_with(&relay.listen.http.to_string(), config, &[&authorization]);
            assert_eq!(served, Some((200, FORMS[1].to_owned())));
            relay.stop();
        }
    };
    restart_and_read();
    cluster.nodes[0].kill();
    restart_and_read();
}

#[test]
fn apply_keeps_a_rollback_or_an_emergency_change_of_a_text_through_other_edits() {
    let at = Fixture::empty("text-blocks");
    let text = |title: &str, pool: u32, end: &str| {
        format!("title: {title}\nport: 80\npool: {pool}\nlog: info\n{end}")
    };
    let commit = |text: String, options: &str| {
        at.write("ENV.text.yaml", text);
        at.run(&format!("apply DIR {options}"))
    };
    let publish_now = |text: String| {
        at.cluster.publish(&at.environment, "text", text, &["--now", "--reason", "INC-1"]).ok()
    };
    commit(text("Shop", 10, ""), "").ok();
    commit(text("Shop", 0, ""), "").ok();
    at.run("rollback ENV").ok();
    commit(text("Our shop", 0, ""), "").fails(5, &["--again"]);
    commit(text("Our shop", 20, ""), "").ok();

    publish_now(text("Our shop", 20, "limit: 5\n"));
    commit(text("The shop", 20, ""), "").fails(4, &["INC-1", "--over rest"]);
    let adopted = commit(text("The shop", 20, "limit: 5\n"), "").ok();
    assert!(!adopted.contains("warning"), "{adopted}");

    publish_now(text("The shop", 30, "limit: 5\n"));
    commit(text("A shop", 40, "limit: 5\n"), "").fails(4, &["INC-1"]);
    commit(text("A shop", 20, "limit: 5\n"), "--over rest").ok();
    assert_eq!(at.run("get ENV").ok(), text("A shop", 20, "limit: 5\n"));
}
