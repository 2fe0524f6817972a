//! The JSON fields, headers and metrics of objects, targets, ID lists, rollouts, expiry, restores, pins,
//! the queue, mirrors, issuers and deletions.

use std::fs;

use serde_json::{Value, json};

use super::Interface;
use crate::support::released::workbench::{Workbench, statsig_project};
use crate::support::{OPERATOR_TOKEN, SOON, eventually, http_get_with, http_post_with, until};

const KEY: &str = "secret-of-the-released-interface-0001";

/// Each command with its exit code, in order.
const COMMANDS: &[(&str, i32)] = &[
    ("project create shop", 0),
    ("env create shop/live", 0),
    ("publish shop/live {dir}/10 --format statsig --validate-only", 0),
    ("publish shop/live {dir}/10 --format statsig --wait", 0),
    ("publish shop/live {dir}/10 --format statsig", 0),
    ("key create shop/live --target web --import secret-of-the-released-interface-0001", 0),
    ("key create shop/live --target none", 0),
    ("key list", 0),
    ("get shop/live --target web", 0),
    ("list add shop/live beta {dir}/ids --message why", 0),
    ("list remove shop/live beta {dir}/id", 0),
    ("list set shop/live beta {dir}/ids --over beta", 0),
    ("list show shop/live", 0),
    ("list check shop/live beta ada", 0),
    ("list add shop/live old {dir}/id", 0),
    ("list delete shop/live old --accept removed", 0),
    ("object get shop/live checkout", 0),
    ("object refs shop/live checkout --indirect", 0),
    ("object refs shop/live staff", 0),
    ("object disable shop/live staff --validate-only", 0),
    ("object disable shop/live search", 0),
    ("object list shop/live", 0),
    ("object enable shop/live search --wait", 0),
    ("object set shop/live {dir}/merge --merge", 0),
    ("object delete shop/live staff", 1),
    ("object delete shop/live search", 0),
    ("object rollback shop/live search --to 1", 0),
    ("rollout policy set slow --stages r1 --bake 1h --guard rejected=watch --limit growth-percent=90", 0),
    ("rollout use shop/live slow", 0),
    ("rollout policy show", 0),
    ("publish shop/live {dir}/20 --format statsig --validate-only", 0),
    ("publish shop/live {dir}/20 --format statsig --wait stage", 0),
    ("publish shop/live {dir}/30 --format statsig", 4),
    ("object disable shop/live checkout --now --reason why", 0),
    ("object disable shop/live banner --now --reason why", 0),
    ("object list shop/live", 0),
    ("rollout pause shop/live --reason why", 0),
    ("rollout status", 0),
    ("rollout resume shop/live --reason why", 0),
    ("rollout wait shop/live --until stage", 0),
    ("rollout wait shop/live --wait-for 100ms", 11),
    ("rollout advance shop/live --stage 1 --reason why", 0),
    ("rollout status shop/live", 0),
    ("status", 0),
    ("rollout abort shop/live --reason why", 0),
    ("rollout wait shop/live", 13),
    ("rollout status shop/live", 0),
    ("history shop/live", 0),
    ("rollback shop/live --to 1 --wait", 0),
    ("rollout policy set unused --stages r1", 0),
    ("rollout policy remove unused", 0),
    ("plan {dir}/git", 2),
    ("apply {dir}/git", 0),
    ("object disable blog/live checkout --now --reason why", 0),
    ("plan {dir}/git --over checkout", 2),
    ("drift {dir}/git", 2),
    ("apply {dir}/git --over checkout", 0),
    ("rollback blog/live", 0),
    ("apply {dir}/git", 5),
    ("apply {dir}/git --over checkout", 0),
    ("plan {dir}/git", 0),
    ("audit tail --limit 100", 0),
    ("bench objects --objects 200 --rounds 1", 0),
    ("health --endpoints {grpc}", 0),
    ("backup {dir}/backup", 0),
];

/// Like [`COMMANDS`], for what 0.2.0 added.
const COMMANDS_SINCE_0_2_0: &[(&str, i32)] = &[
    ("upgrade finish", 0),
    ("project create maps", 0),
    ("env create maps/live", 0),
    ("env create maps/next", 0),
    ("env set maps/live --large-documents on", 0),
    ("flag create maps/live cart --format flagd --when country=DE --share 10 --description why", 0),
    ("flag try maps/live cart id=ada country=DE", 0),
    ("flag copy maps/live maps/next cart", 0),
    ("flag stop maps/live cart --now --reason why", 0),
    ("flag history maps/live cart", 0),
    ("flag list maps/live", 0),
    ("pin list maps/live", 0),
    ("flag resume maps/live cart --now --reason why", 0),
    ("flag disable maps/live cart --now --reason why", 0),
    ("pin remove maps/live cart --reason why", 0),
    ("rollout policy set checked --stages r1:1h --require errors", 0),
    ("rollout policy list", 0),
    ("rollout use maps/live checked", 0),
    ("flag enable maps/live cart", 0),
    ("flag create maps/live banner --queue --message why", 0),
    ("queue list maps/live", 0),
    ("rollout status maps/live", 0),
    ("rollout abort maps/live --reason why", 0),
    ("queue remove maps/live --all", 0),
    ("mirror add maps/mirrored --from flagd --url {dir}/flags.json", 0),
    ("mirror run maps/mirrored --from flagd --url {dir}/flags.json --once", 0),
    ("mirror pause maps/mirrored --reason why", 0),
    ("mirror status maps/mirrored", 0),
    ("mirror resume maps/mirrored", 0),
    ("env list maps", 0),
    ("mirror remove maps/mirrored", 0),
    ("key create maps/live --public", 0),
    ("operator create ci --role publisher --project maps/live --policy-only", 0),
    ("issuer set ci --url https://issuer.test --audience maps", 0),
    ("issuer allow ci main --claim repository=acme/configs --role reader --project maps", 0),
    ("issuer list", 0),
    ("env delete maps/next --reason why", 0),
    ("project list --deleted", 0),
    ("env undelete maps/next", 0),
    ("project create gone", 0),
    ("project delete gone", 0),
    ("project purge gone", 0),
];

/// Like [`COMMANDS`], for what 0.3.0 added.
const COMMANDS_SINCE_0_3_0: &[(&str, i32)] = &[
    ("env create maps/stopped", 0),
    ("publish maps/stopped {dir}/flags.json --format flagd", 0),
    ("flag stop maps/stopped cart --value on --now --reason why --wait", 0),
    ("publish maps/stopped {dir}/flags.json --format flagd", 0),
    ("pin list maps/stopped", 0),
    ("status", 0),
    ("flag resume maps/stopped cart", 0),
    ("flag disable maps/stopped cart", 0),
    ("flag enable maps/stopped cart", 0),
];

/// Like [`COMMANDS`], for what 0.4.0 added.
const COMMANDS_SINCE_0_4_0: &[(&str, i32)] = &[
    ("env create maps/nested", 0),
    ("env set maps/nested --keep-releases 10", 0),
    ("env list maps", 0),
    ("publish maps/nested {dir}/nested.json --format json", 0),
    ("flag stop maps/nested features.cart --now --reason why", 0),
    ("pin list maps/nested", 0),
    ("flag resume maps/nested features.cart --wait", 0),
    ("rollout use maps/nested slow", 0),
    ("flag stop maps/nested features.cart", 0),
    ("flag resume maps/nested features.cart", 0),
    ("rollout pause maps/nested --reason why", 0),
    ("status", 0),
];

/// Like [`COMMANDS`], for what 0.7.0 added.
const COMMANDS_SINCE_0_7_0: &[(&str, i32)] = &[
    ("env create maps/daily", 0),
    ("flag create maps/daily cart --format flagd", 0),
    ("flag create maps/daily limit --value 10 --safe-value 10", 0),
    ("flag allow maps/daily cart ada", 0),
    ("flag deny maps/daily cart bob", 0),
    ("flag value maps/daily limit 20", 0),
    ("segment create maps/daily staff --when plan=staff", 0),
    ("schema infer maps/daily --set", 0),
    ("schema list maps/daily", 0),
    ("flag value maps/daily limit text", 5),
    ("schema remove maps/daily --flag limit", 0),
    ("flag unused maps/daily --for 30d", 0),
    ("flag create maps/daily search", 0),
    ("flag ramp maps/daily search 10,100 --bake 1h --require errors", 0),
    ("queue list maps/daily", 0),
    ("queue pause maps/daily --reason why", 0),
    ("queue resume maps/daily", 0),
    ("env set maps/daily --approvals on", 0),
    ("flag allow maps/daily cart cy", 4),
    ("flag allow maps/daily cart cy --queue", 0),
    ("queue list maps/daily", 0),
];

impl Interface {
    pub(super) fn record_changes(&mut self) {
        let mut bench = Workbench::new();
        // Some metrics exist only with scheduled backups.
        let backups = tempfile::tempdir().unwrap();
        bench.start(&[("MERIDIAN_BACKUP__URL", &format!("file://{}", backups.path().display()))]);
        for percent in [10, 20, 30] {
            bench.write(&percent.to_string(), statsig_project(percent));
        }
        bench.write("ids", "ada\nbob\ncy\n");
        bench.write("id", "cy\n");
        bench.write("merge", json!({"gate/search": {"salt": "other"}}));
        bench.write("git/rollouts.toml", "[steady]\nstages = [\"r1\"]\nbake = \"1h\"\n");
        bench.write("git/blog/project.toml", "rollout = { live = \"steady\" }\n");
        bench.write("git/blog/live.statsig.json", statsig_project(10));
        bench.write("git/blog/live.lists/beta.txt", "ada\n");
        for (line, code) in COMMANDS {
            self.ask(&bench, line, *code);
        }
        self.record_expiry(&bench);
        self.record_follow(&bench);
        self.record_routes(&bench);
        let flag = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"});
        bench.write("flags.json", json!({"flags": {"cart": flag}}));
        bench.write("nested.json", json!({"features": {"cart": true}}));
        let added = [COMMANDS_SINCE_0_2_0, COMMANDS_SINCE_0_3_0, COMMANDS_SINCE_0_4_0, COMMANDS_SINCE_0_7_0];
        for (line, code) in added.concat() {
            self.ask(&bench, line, code);
        }
        self.command(&["login"], &bench.login(&json!({"aud": "maps"})));
        self.metrics(&bench.node().http("/metrics").unwrap().1);

        bench.node().kill();
        fs::remove_dir_all(&bench.node().data_dir).unwrap();
        self.ask(&bench, "restore {dir}/backup --config {config}", 0);
    }

    /// Records the result on stdout, and the error on stderr.
    fn ask(&mut self, bench: &Workbench, line: &str, code: i32) -> Value {
        let ran = bench.run(line);
        assert_eq!(ran.code, code, "a released exit code has changed: {ran:#?}");
        if code != 0 {
            self.results("json", &ran.stderr);
        }
        if code != 0 && ran.stdout.is_empty() {
            return Value::Null;
        }
        self.command(&line.split(' ').collect::<Vec<_>>(), &ran)
    }

    fn record_expiry(&mut self, bench: &Workbench) {
        let key = self.ask(bench, "key create shop/live --label brief --target web", 0);
        let id = key["id"].as_str().unwrap();
        self.ask(bench, &format!("key rotate {id} --overlap 1s"), 0);
        until("the key expires", || self.ask(bench, "expired list", 0)["expired"][0].is_object());
        self.ask(bench, &format!("expired reinstate {id} --expires 1h"), 0);
    }

    fn record_follow(&mut self, bench: &Workbench) {
        let file = bench.path("followed");
        for check in ["false", "true"] {
            let line = ["follow", "shop/live", file.to_str().unwrap(), "--check", check, "--output", "json"];
            self.results("json follow", &bench.cluster.spawn(&line).line().unwrap());
        }
    }

    fn record_routes(&mut self, bench: &Workbench) {
        let listen = bench.cluster.nodes[0].listen;
        let http = listen.http.to_string();
        let api_key = format!("statsig-api-key: {KEY}");
        self.headers(&http, "/v1/download_config_specs", &api_key, 200);
        self.headers(&http, "/v1/get_id_lists", &api_key, 200);
        let index = eventually("the index of lists is served", SOON, || {
            http_get_with(&http, "/v1/get_id_lists", &[&api_key])
        });
        self.results("json GET /v1/get_id_lists", &index.1);

        let admin = listen.admin.to_string();
        let bearer = format!("authorization: Bearer {OPERATOR_TOKEN}");
        for path in ["/objects/shop/live", "/objects/shop/live?id=gate%2Fcheckout", "/objects/shop/none"] {
            let (status, answer) = http_get_with(&admin, path, &[&bearer]).unwrap();
            self.results(&format!("json GET {path} {status}"), &answer);
        }
        let off = json!({"enabled": {"gate/search": false}, "message": "why"});
        for (path, body) in [
            ("/objects/shop/live?dry_run", off.clone()),
            ("/objects/shop/live", off),
            ("/objects/shop/live", json!({"enabled": {"gate/checkout": false}})),
            ("/objects/shop/live", json!({"enabled": {"gate/checkout": false}, "now_reason": "why"})),
            ("/rollout/shop/live", json!({"action": "pause", "reason": "why"})),
            // An alert leaves this switch-off, and aborts the launch after it.
            ("/rollout/shop/live?action=abort&reason=why", json!({})),
            ("/rollout/shop/live", json!({"action": "abort", "reason": "why"})),
            ("/objects/shop/live", json!({"enabled": {"gate/checkout": true}, "again": true})),
            ("/rollout/shop/live?action=abort&reason=why", json!({})),
        ] {
            let (status, answer) = http_post_with(&admin, path, &[&bearer], &body.to_string()).unwrap();
            self.results(&format!("json POST {path} {status}"), &answer);
        }
    }
}
