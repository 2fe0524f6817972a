//! Issuers, `meridian login --jwt` and the console's sessions, with tokens that no real issuer would sign.
//! `tests/console/sign-in.mjs` has a real issuer and a browser, and `tests/providers` has further issuers.

use std::time::Instant;

use aws_lc_rs::hmac;
use meridian_client::forward::FORWARD_TO;
use meridian_proto::admin_v2::SignInRequest;
use meridian_proto::admin_v2::sign_in_service_client::SignInServiceClient;
use serde_json::{Value, json};

use crate::support::issuer::{AUDIENCE, Issuer, JOB_SECRET, encode, now_s, parameter};
use crate::support::{
    Cluster, CommandOutput, Process, channel, gates, http_exchange, meridian_with, shared, until,
};

mod people;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn own_cluster() -> Cluster {
    Cluster::start(&["--regions", "solo"])
}

/// Trusts a new issuer as `ci`, whose main branch of acme/configs may publish in `demo`.
fn trust(cluster: &Cluster, options: &str) -> Issuer {
    let issuer = Issuer::start();
    cluster.meridian(&words(&format!("issuer set ci --url {} {options}", issuer.signer.url))).ok();
    let rule = "issuer allow ci main --claim repository=acme/configs --claim ref=refs/heads/main";
    cluster.meridian(&words(&format!("{rule} --role publisher --project demo"))).ok();
    issuer
}

fn login(cluster: &Cluster, identity_token: &str, options: &[&str]) -> CommandOutput {
    let variables = [("MERIDIAN_ENDPOINTS", cluster.solo()), ("MERIDIAN_JWT", identity_token)];
    meridian_with(&variables, &[&["login", "--jwt", "--print-token"], options].concat())
}

fn with_token(cluster: &Cluster, token: &str, line: &str) -> CommandOutput {
    meridian_with(&[("MERIDIAN_ENDPOINTS", cluster.solo()), ("MERIDIAN_TOKEN", token.trim())], &words(line))
}

fn actions(cluster: &Cluster) -> Vec<String> {
    let records = cluster.meridian(&words("audit tail --limit 1000 --output json")).ok();
    let action = |line| serde_json::from_str::<Value>(line).unwrap()["action"].as_str().unwrap().to_owned();
    records.lines().map(action).collect()
}

#[test]
fn identity_token_is_refused_unless_all_of_it_is_right() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE} --contact #platform"));
    let (signer, stranger) = (&issuer.signer, Issuer::start());
    let with_header = |header| signer.unsigned(&header, &json!({}));
    let symmetric = with_header(json!({ "alg": "HS256", "kid": "1" }));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &signer.public_key()), symmetric.as_bytes());
    let fork = json!({ "repository": "mallory/configs", "sub": "repo:mallory/configs:ref:refs/heads/main" });
    for (token, told) in [
        (stranger.signer.token(&json!({})), "does not trust its issuer"),
        (stranger.signer.token(&json!({ "iss": signer.url })), "no key of the issuer has signed it"),
        (signer.token(&json!({ "aud": "another-service" })), "its audience is \"another-service\""),
        (signer.token(&json!({ "aud": null })), "its audience is null"),
        (signer.token(&json!({ "exp": now_s() - 120 })), "it has expired"),
        (signer.token(&json!({ "exp": null })), "its claim exp is missing"),
        (signer.token(&json!({ "sub": 7 })), "its claim sub is missing or malformed"),
        (signer.token(&json!({ "nbf": now_s() + 300 })), "it is not valid yet"),
        (signer.token(&json!({ "nbf": null, "iat": now_s() + 300 })), "it is not valid yet"),
        (with_header(json!({ "alg": "none" })) + ".", "it is not a signed JSON Web Token"),
        (with_header(json!({ "alg": "ES256" })) + ".", "no key of the issuer has signed it"),
        (format!("{symmetric}.{}", encode(tag)), "its algorithm is HS256"),
        (signer.sign(&with_header(json!({ "alg": "RS256" }))), "no key of the issuer has signed it"),
        (signer.sign(&with_header(json!({ "alg": "ES256", "crit": ["b64"] }))), "critical extensions"),
        (signer.token(&fork), "repository=\"mallory/configs\""),
        (signer.token(&json!({ "ref": "refs/heads/main-2" })), "ask #platform for one"),
    ] {
        let said = login(&cluster, &token, &[]).fails(6, &[told]);
        assert!(!said.contains(&token), "{said}");
    }
    assert_eq!(stranger.signer.key_fetches(), 0);
    assert!(!actions(&cluster).contains(&"sign-in".to_owned()));

    let session = login(&cluster, &signer.token(&json!({})), &["--output", "json"]).json();
    assert_eq!((&session["role"], &session["projects"]), (&json!("publisher"), &json!(["demo"])));
    assert_eq!(
        session["expires_at_ms"].as_u64().unwrap() - session["created_at_ms"].as_u64().unwrap(),
        3_600_000
    );
    assert_eq!(actions(&cluster).last().unwrap(), "sign-in");
}

#[test]
fn follower_forwards_a_sign_in() {
    let cluster = Cluster::start(&[]);
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut message = SignInRequest::default();
    message.identity_token = issuer.signer.token(&json!({}));
    message.token = "signin-0123456789abcdef".to_owned();
    let leader = cluster.meridian(&words("leader show --output json")).json();
    let leader = leader["grpc_address"].as_str().unwrap();
    let follower = cluster.grpc.values().find(|address| *address != leader).unwrap();
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(FORWARD_TO, leader.parse().unwrap());
    runtime.block_on(async {
        SignInServiceClient::new(channel(follower).await).sign_in(request).await.unwrap();
    });
    cluster.meridian_at(leader, &words("audit tail")).says(&["from 127.0.0.1 for 127.0.0.1"]);
}

#[test]
fn rotated_keys_are_picked_up_and_unknown_ids_cause_no_flood() {
    let cluster = own_cluster();
    let began = Instant::now();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    let signer = &issuer.signer;
    let before = signer.token(&json!({}));
    login(&cluster, &before, &[]).ok();

    for id in 0..20 {
        let token =
            signer.sign(&signer.unsigned(&json!({ "alg": "ES256", "kid": format!("id-{id}") }), &json!({})));
        assert_ne!(login(&cluster, &token, &["--deadline", "300ms"]).code, 0);
    }
    signer.rotate();
    login(&cluster, &signer.token(&json!({})), &[]).ok();
    assert_ne!(login(&cluster, &before, &["--deadline", "1s"]).code, 0, "the issuer has withdrawn that key");
    let allowed = 1 + began.elapsed().as_secs() as usize / 5;
    assert!((2..=allowed).contains(&signer.key_fetches()), "{} fetches", signer.key_fetches());
}

#[test]
fn issuer_that_is_down_stops_no_session() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    let (signer, identity_token) = (issuer.signer.clone(), issuer.signer.token(&json!({})));
    let token = login(&cluster, &identity_token, &[]).ok();
    drop(issuer);

    with_token(&cluster, &token, "get demo/production").ok();
    with_token(&cluster, &token, "flag disable demo/production checkout").ok();
    // The node has the key.
    login(&cluster, &identity_token, &[]).ok();
    signer.rotate();
    until("the node says that the issuer is down", || {
        login(&cluster, &signer.token(&json!({})), &["--deadline", "1s"])
            .stderr
            .contains("gives no usable answer")
    });
    with_token(&cluster, &token, "logout").says(&["signed out"]);
    with_token(&cluster, &token, "whoami").fails(6, &["this sign-in has ended"]);
}

#[test]
fn pipeline_stores_no_secret_and_its_waiting_command_signs_in_again() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE} --expires 5s"));
    cluster.meridian(&words("env create demo/live")).ok();
    let (home, job_url) = (tempfile::tempdir().unwrap(), format!("{}/job?api-version=2", issuer.signer.url));
    let job = [
        ("XDG_CONFIG_HOME", home.path().to_str().unwrap()),
        ("ACTIONS_ID_TOKEN_REQUEST_URL", &job_url),
        ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", JOB_SECRET),
    ];
    let line = format!("login ci --jwt --audience {AUDIENCE} --endpoints http://{}", cluster.solo());
    meridian_with(&job[..1], &words(&line)).fails(6, &["id-token: write"]);
    meridian_with(&job, &words(&line)).says(&["signed in as repo:acme/configs:ref:refs/heads/main"]);

    cluster.publish("demo/live", "json", "1", &[]).ok();
    let mut watch = Process::start_with(&job, words("watch demo/live --output json"));
    assert_eq!(watch.json_line()["version"], 1);
    let sign_ins = || actions(&cluster).iter().filter(|action| *action == "sign-in").count();
    let before = sign_ins();
    until("the watch signs in again", || sign_ins() > before);
    cluster.publish("demo/live", "json", "2", &[]).ok();
    assert_eq!(watch.json_line()["version"], 2);
    drop(watch);

    meridian_with(&job, &["logout"]).says(&["signed out"]);
    meridian_with(&job, &["whoami"]).fails(6, &[]);
}

#[test]
fn context_has_one_token_after_refusals_and_a_second_login() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    let (home, job_url) = (tempfile::tempdir().unwrap(), format!("{}/job?api-version=2", issuer.signer.url));
    let job = [
        ("XDG_CONFIG_HOME", home.path().to_str().unwrap()),
        ("ACTIONS_ID_TOKEN_REQUEST_URL", &job_url),
        ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", JOB_SECRET),
    ];
    let line = format!("login ci --jwt --audience {AUDIENCE} --endpoints http://{}", cluster.solo());
    meridian_with(&job, &words(&line)).ok();
    meridian_with(&job, &words(&line)).ok();
    meridian_with(&job, &words("project create other")).fails(6, &["admin"]);
    let operators = cluster.meridian(&words("operator list")).ok();
    assert_eq!(operators.matches("repo:acme/configs").count(), 1, "{operators}");
}

#[test]
fn login_keeps_a_lasting_token() {
    let (cluster, home) = (shared(), tempfile::tempdir().unwrap());
    let run = |line: &str| meridian_with(&[("XDG_CONFIG_HOME", home.path().to_str().unwrap())], &words(line));
    run(&format!(
        "context set root --endpoints http://{} --token {}",
        cluster.solo(),
        cluster.operator_token
    ))
    .ok();
    run("login root").fails(2, &["meridian login me --context root"]);
    run("login me --context root").fails(3, &["no issuer for people"]);
    run("logout --context root").fails(1, &["is not from a sign-in"]);
    run("whoami --context root").ok();
}

#[test]
fn pins_know_the_principal_across_sign_ins() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    let token_of =
        |subject: &str| login(&cluster, &issuer.signer.token(&json!({ "sub": subject })), &[]).ok();
    let file = crate::support::file(gates(&[("cart", true)]));
    let publish = format!("publish demo/live {} --format statsig", file.path().display());
    cluster.meridian(&words("env create demo/live")).ok();
    with_token(&cluster, &token_of("ada"), &publish).ok();
    for (subject, is_warned) in [("bob", true), ("ada", false)] {
        with_token(&cluster, &token_of("ada"), "flag disable demo/live cart --now --reason outage").ok();
        let said = with_token(&cluster, &token_of(subject), "flag enable demo/live cart").ok();
        assert_eq!(said.contains("pin/ended"), is_warned, "{said}");
    }
}

#[test]
fn token_ends_with_its_rule_and_keeps_its_end() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    cluster.meridian(&words("project create blog")).ok();
    cluster
        .meridian(&words("issuer allow ci blog --claim repository=acme/* --role publisher --project blog"))
        .ok();
    cluster.meridian(&words("issuer allow ci all --claim repository=acme/* --role reader")).ok();
    cluster.meridian(&words("issuer list")).says(&["repository=acme/configs and ref=refs/heads/main"]);
    cluster.meridian(&words("project delete blog")).fails(1, &["meridian issuer remove ci --rule blog"]);

    let identity_token = issuer.signer.token(&json!({}));
    let reader = login(&cluster, &identity_token, &["--rule", "all"]).ok();
    let first = login(&cluster, &identity_token, &["--output", "json"]).json();
    assert_eq!(first["projects"], json!(["blog", "demo"]));
    assert_eq!(first["reads"], Value::Null, "a pipeline gets nothing from lower rules");
    let rotated =
        with_token(&cluster, first["token"].as_str().unwrap(), "operator rotate --output json").json();
    assert_eq!(rotated["expires_at_ms"], first["expires_at_ms"]);

    cluster.meridian(&words("issuer remove ci --rule blog")).ok();
    with_token(&cluster, rotated["token"].as_str().unwrap(), "whoami").fails(6, &[]);
    with_token(&cluster, &reader, "whoami").says(&["reader of everything"]);
    cluster.meridian(&words("issuer remove ci")).ok();
    with_token(&cluster, &reader, "whoami").fails(6, &[]);
    cluster.meridian(&words("issuer remove ci")).fails(3, &["issuer ci does not exist"]);
}

#[test]
fn narrow_rules_join_without_widening() {
    let cluster = own_cluster();
    let issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    for line in [
        "env create demo/live",
        "env create demo/test",
        "issuer allow ci live --claim sub=bot --role publisher --project demo/live --policy-only",
        "issuer allow ci test --claim sub=bot --role publisher --project demo/test --policy-only",
        "issuer allow ci free --claim sub=bot --claim ref=free --role publisher --project demo/test",
    ] {
        cluster.meridian(&words(line)).ok();
    }
    for (branch, told) in
        [("other", ": policy-only publisher of demo/live,demo/test,"), ("free", ": publisher of demo/test,")]
    {
        let token = login(&cluster, &issuer.signer.token(&json!({ "sub": "bot", "ref": branch })), &[]).ok();
        with_token(&cluster, &token, "whoami").says(&[told]);
        with_token(&cluster, &token, "get demo/production").fails(6, &[]);
    }
}

#[test]
fn token_that_is_not_renewable_finds_no_way_past_its_end() {
    let cluster = own_cluster();
    cluster
        .meridian(&words("operator create guest --role admin --not-renewable"))
        .fails(1, &["add --expires"]);
    let create =
        |line: &str| cluster.meridian(&words(&format!("operator create {line} --output json"))).json();
    let (guest, lasting) =
        (create("guest --role admin --expires 1h --not-renewable"), create("ci --role reader"));
    let by = |token: &Value, line: &str| with_token(&cluster, token["token"].as_str().unwrap(), line);

    let child = by(&guest, "operator create child --role admin --output json").json();
    for successor in [&guest, &child].map(|token| by(token, "operator rotate --output json").json()) {
        assert_eq!(successor["expires_at_ms"], guest["expires_at_ms"]);
    }
    for verb in ["operator rotate", "expired reinstate"] {
        by(&guest, &format!("{verb} {}", lasting["id"].as_str().unwrap())).fails(6, &["use a lasting token"]);
    }
}

#[test]
fn rule_that_admits_strangers_is_refused() {
    let cluster = own_cluster();
    let _issuer = trust(&cluster, &format!("--audience {AUDIENCE}"));
    for (line, told) in [
        ("issuer allow ci any --claim ref=refs/heads/main --role reader", "would admit every account"),
        ("issuer allow ci any --claim sub=* --role reader", "would admit every account"),
        ("issuer allow ci any --claim sub=a --role edge", "reader, publisher or admin"),
        ("issuer set other --url ftp://127.0.0.1 --audience a", "needs https://"),
    ] {
        cluster.meridian(&words(line)).fails(1, &[told]);
    }
}

/// The requests of a browser whose console is below /meridian/.
struct Browser<'a>(&'a str);

const FROM_THE_PAGE: &str = "meridian-console: 1";
const PAGE: &str = "https://ops.example/meridian/console/flags.html?project=demo";

struct Answer {
    status: u16,
    /// The lines of `set-cookie`.
    cookies: Vec<String>,
    json: Value,
}

impl Answer {
    /// The header that a browser sends from then on.
    fn cookie(&self) -> String {
        let pairs = self.cookies.iter().map(|line| line.split(';').next().unwrap()).collect::<Vec<_>>();
        format!("cookie: {}", pairs.join("; "))
    }
}

impl Browser<'_> {
    fn post(&self, path: &str, headers: &[&str], body: &Value) -> Answer {
        let body = body.to_string();
        let length = format!("content-length: {}", body.len());
        let text =
            http_exchange(self.0, &format!("POST {path}"), &[headers, &[&length]].concat(), &body).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        let cookies = head.lines().filter_map(|line| line.strip_prefix("set-cookie: ")).map(str::to_owned);
        Answer {
            status: head[9..12].parse().unwrap(),
            cookies: cookies.collect(),
            json: body.parse().unwrap(),
        }
    }

    fn start(&self, page: &str) -> Answer {
        self.post("/console/sign-in", &[FROM_THE_PAGE], &json!({ "issuer": "ci", "page": page }))
    }

    /// Returns to the attempt `started` with the state and the code that the issuer gave for two attempts.
    fn finish(&self, started: &Answer, state_of: &Answer, code_of: &Answer) -> Answer {
        let sent = |answer: &Answer, name| parameter(answer.json["location"].as_str().unwrap(), name);
        let returned = json!({ "state": sent(state_of, "state"), "code": sent(code_of, "nonce") });
        self.post("/console/signed-in", &[FROM_THE_PAGE, &started.cookie()], &returned)
    }
}

#[test]
fn console_refuses_replays_other_origins_and_other_sites() {
    let cluster = Cluster::start(&["--regions", "a,b"]);
    let _issuer =
        trust(&cluster, &format!("--client-id {AUDIENCE} --console https://ops.example/meridian/console/"));
    let browser = Browser(&cluster.admin[if cluster.node("a")["is_leader"] == true { "b" } else { "a" }]);
    until("the follower has the issuer", || browser.start(PAGE).status == 200);
    for page in [
        "https://other.example/meridian/console/",
        "https://ops.example.other.example/meridian/console/",
        "https://ops.example@other.example/meridian/console/",
        "https://ops.example/meridian/console/../../other/",
        "http://ops.example/meridian/console/",
        "//other.example/",
    ] {
        assert_eq!(browser.start(page).status, 400, "{page}");
    }
    assert_eq!(browser.post("/console/sign-in", &[], &json!({ "issuer": "ci", "page": PAGE })).status, 403);

    let (own, other) = (browser.start(PAGE), browser.start(PAGE));
    assert_eq!(browser.finish(&own, &other, &own).status, 401, "the state of another attempt");
    assert_eq!(browser.finish(&own, &own, &other).status, 401, "the code of another attempt");
    let session = browser.finish(&own, &own, &own);
    assert_eq!((session.status, &session.json["location"]), (200, &json!(PAGE)));
    let token = session.cookies.iter().find(|line| line.starts_with("meridian-session=")).unwrap();
    assert!(
        token.ends_with("; Path=/meridian/; Max-Age=28800; SameSite=Strict; Secure; HttpOnly"),
        "{token}"
    );
    let replayed = browser.finish(&own, &own, &own);
    assert_eq!((replayed.status, replayed.cookies.len()), (401, 0), "{}", replayed.json);

    let (cookie, change) = (session.cookie(), json!({ "enabled": { "checkout": false } }));
    let change =
        |headers: &[&str]| browser.post("/objects/demo/production", &[headers, &[&cookie]].concat(), &change);
    assert_eq!(change(&[]).status, 401);
    assert_eq!(change(&[FROM_THE_PAGE, "sec-fetch-site: same-site"]).status, 401);
    assert_eq!(browser.post("/console/sign-out", &[&cookie], &json!({})).status, 401);
    assert_eq!(cluster.version("demo/production"), 1);
    assert_eq!(change(&[FROM_THE_PAGE]).status, 200);
    assert_eq!(browser.post("/console/sign-out", &[FROM_THE_PAGE, &cookie], &json!({})).status, 200);
    until("the follower refuses the session", || change(&[FROM_THE_PAGE]).status == 401);
}
