//! What only people have: `login --browser`, the user-info endpoint, and the reading rights of lower rules.

use meridian_client::Error;
use meridian_proto::admin_v2::SignInRequest;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{Browser, FROM_THE_PAGE, PAGE, login, own_cluster, trust, with_token, words};
use crate::support::issuer::{AUDIENCE, Issuer, SUBJECT, encode, parameter};
use crate::support::{
    Cluster, ManualCluster, Process, SOON, eventually, http_get, meridian_with, patient_client, until,
};

/// `meridian login --browser`, while it waits for the browser.
struct Waiting {
    command: Process,
    /// The issuer's page.
    location: String,
}

impl Waiting {
    fn start(cluster: &Cluster) -> Self {
        let line = words("login --browser=0 --print-token --output json");
        let command = Process::start_with(&[("MERIDIAN_ENDPOINTS", cluster.solo())], line);
        let asked: Value = eventually("the command names a page", SOON, || command.said().parse().ok());
        Self { command, location: asked["confirm"]["url"].as_str().unwrap().to_owned() }
    }

    fn come_back(&self, state: &str, query: &str) -> String {
        let redirect_uri: reqwest::Url = parameter(&self.location, "redirect_uri").parse().unwrap();
        let address = format!("127.0.0.1:{}", redirect_uri.port().unwrap());
        http_get(&address, &format!("{}?state={state}&{query}", redirect_uri.path())).unwrap().1
    }

    fn confirm(&mut self) -> Value {
        self.come_back(
            &parameter(&self.location, "state"),
            &format!("code={}", parameter(&self.location, "nonce")),
        );
        self.command.json_line()
    }
}

/// As [`trust`], for people. The group `ops` administers the cluster.
fn trust_people(cluster: &Cluster) -> Issuer {
    let issuer = trust(cluster, &format!("--client-id {AUDIENCE} --console https://ops.example/meridian/"));
    cluster.meridian(&words("issuer allow ci ops --claim groups=ops --role admin")).ok();
    *issuer.signer.user_info.blocking_lock() =
        json!({ "sub": SUBJECT, "email": "ann@example.com", "groups": ["ops"] });
    issuer
}

#[test]
fn user_info_adds_claims_and_its_failure_keeps_no_person_out() {
    let cluster = own_cluster();
    let issuer = trust_people(&cluster);
    let session = Waiting::start(&cluster).confirm();
    assert_eq!((&session["name"], &session["role"]), (&json!("ann@example.com"), &json!("admin")));

    let gets_only_the_tokens_role = |warning| {
        let mut waiting = Waiting::start(&cluster);
        assert_eq!(waiting.confirm()["role"], "publisher");
        waiting.command.wait_says(warning);
    };
    issuer.signer.user_info.blocking_lock()["sub"] = json!("bob");
    gets_only_the_tokens_role("another subject");
    let _hanging = issuer.signer.user_info.blocking_lock();
    gets_only_the_tokens_role("takes too long");
    assert_eq!(*issuer.signer.redemptions.lock().unwrap(), 3, "a repeated request redeems no code again");
}

#[test]
fn access_token_counts_only_with_its_identity_token() {
    let cluster = own_cluster();
    let issuer = trust_people(&cluster);
    let claims = json!({ "repository": null, "at_hash": encode(&Sha256::digest("own")[..16]) });
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = patient_client(cluster.solo(), None);
        let sign_in = |access_token: &str| {
            let mut request = SignInRequest::default();
            request.identity_token = issuer.signer.token(&claims);
            request.access_token = access_token.to_owned();
            request.token = "signin-0123456789abcdef".to_owned();
            client.sign_in(request)
        };
        assert!(matches!(sign_in("of-another-client").await, Err(Error::PermissionDenied { .. })));
        assert_eq!(sign_in("own").await.unwrap().rules, ["ops"]);
    });
}

#[test]
fn issuers_own_words_show_only_for_this_attempt() {
    const WORDS: &str = "AADSTS650053";
    let cluster = own_cluster();
    let _issuer = trust_people(&cluster);
    let mut waiting = Waiting::start(&cluster);
    let refusal = format!("error=invalid_client&error_description={WORDS}");
    assert!(!waiting.come_back("of-a-link", &refusal).contains(WORDS));
    assert!(waiting.come_back(&parameter(&waiting.location, "state"), &refusal).contains(WORDS));
    assert_eq!(waiting.command.wait(SOON).code(), Some(6));
    waiting.command.wait_says(WORDS);

    let browser = Browser(&cluster.admin["solo"]);
    let started = browser.start(PAGE);
    let shown = |state: &str| {
        let returned = json!({ "state": state, "error": "invalid_client", "error_description": WORDS });
        browser.post("/console/signed-in", &[FROM_THE_PAGE, &started.cookie()], &returned).json.to_string()
    };
    assert!(!shown("of-a-link").contains(WORDS));
    assert!(shown(&parameter(started.json["location"].as_str().unwrap(), "state")).contains(WORDS));
}

#[test]
fn person_reads_by_every_rule_and_changes_only_by_the_highest() {
    let cluster = own_cluster();
    let issuer = trust_people(&cluster);
    cluster.environment("blog");
    cluster.meridian(&words("issuer allow ci blog --claim groups=blog --role admin --project blog")).ok();
    cluster.meridian(&words("issuer allow ci staff --claim email=*@example.com --role reader")).ok();
    let id_of = |line: &str| {
        cluster.meridian(&words(&format!("{line} --output json"))).json()["id"].as_str().unwrap().to_owned()
    };
    let key = id_of("key create demo/production");
    let colleague = id_of("operator create bob --role reader --project demo");
    cluster.meridian(&words("env create demo/plain")).ok();
    cluster.publish("demo/plain", "json", "{}", &[]).ok();
    let configs = tempfile::tempdir().unwrap();
    std::fs::create_dir(configs.path().join("demo")).unwrap();
    std::fs::write(configs.path().join("demo/plain.json"), "{}").unwrap();

    for (email, told) in
        [("ann@example.com", "(reads everything)"), ("ann@other.example", "(reads blog,demo)")]
    {
        let signed_in =
            login(&cluster, &issuer.signer.token(&json!({ "email": email, "groups": ["blog"] })), &[]);
        assert!(signed_in.stderr.contains("login --rule main"), "{}", signed_in.stderr);
        let token = signed_in.stdout;
        with_token(&cluster, &token, &format!("plan {}", configs.path().display())).ok();
        with_token(&cluster, &token, "whoami").says(&["admin of blog", told]);
        for allowed in ["get demo/production", "history demo/production", "key create blog/live"] {
            with_token(&cluster, &token, allowed).ok();
        }
        for refused in [
            "flag disable demo/production checkout",
            "key create demo/production",
            "operator create eve --role reader --project demo",
            "project create wiki",
            &format!("apply {}", configs.path().display()),
            &format!("key revoke {key}"),
            &format!("key rotate {key}"),
            &format!("operator revoke {colleague}"),
        ] {
            with_token(&cluster, &token, refused).fails(6, &[]);
        }
    }
}

#[test]
fn people_sign_in_before_an_upgrade_is_finished() {
    let cluster = ManualCluster::new(3).start_with(&[("MERIDIAN_MAX_STATE_VERSION", "9")]);
    let issuer = Issuer::start();
    for line in [
        "project create shop",
        &format!(
            "issuer set ci --url {} --client-id {AUDIENCE} --console https://ops.example/meridian/",
            issuer.signer.url
        ),
        "issuer allow ci shop --claim repository=acme/configs --role publisher --project shop",
        "issuer allow ci staff --claim repository=acme/* --role reader",
    ] {
        cluster.meridian(&words(line)).ok();
    }
    let variables =
        [("MERIDIAN_ENDPOINTS", &*cluster.endpoints()), ("MERIDIAN_JWT", &*issuer.signer.token(&json!({})))];
    let signed_in = meridian_with(&variables, &words("login --jwt --print-token --output json"));
    assert_eq!(signed_in.json()["rules"], json!(["shop", "staff"]));

    for node in &cluster.nodes {
        let browser = Browser(&node.listen.admin.to_string());
        until("the node has the issuer", || browser.start(PAGE).status == 200);
        let started = browser.start(PAGE);
        let finished = browser.finish(&started, &started, &started);
        assert_eq!(finished.status, 200, "{}", finished.json);
    }
}
