//! Generated tests of the rule for overwriting, in each format: no acknowledged change disappears, and only a
//! conflict needs an override. `colleagues.rs` does the same for two editors, and `promotion.rs` for copies.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use serde_json::{Value, json};

use super::support::{CommandOutput, Fixture, Operator};

const FORMATS: [&str; 4] = ["json", "flagd", "statsig", "unleash"];
const FIRST_FLAGS: [&str; 3] = ["cart", "search", "banner"];
const FLAGS: [&str; 5] = ["cart", "search", "banner", "invoices", "chat"];

/// What an edit can change of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Aspect {
    Existence,
    Switch,
    Field(usize),
}

struct Site {
    at: Fixture,
    authors: [Operator; 3],
    format: &'static str,
    random: Rng,
    /// Each value is used once, so that it only returns from an old document.
    last_value: u64,
    log: Vec<String>,
}

impl Site {
    fn new(name: &str, format: &'static str) -> Self {
        let project = format!("{name}-{format}");
        let at = Fixture::empty(&project);
        let authors = ["ann", "bob", "ci"]
            .map(|name| at.operator(&format!("{project}-{name} --role publisher --project {project}")));
        let seed = std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap());
        let log = vec![format!("CI_SEED={seed}, {format}")];
        let mut site = Self { at, authors, format, random: Rng::with_seed(seed), last_value: 0, log };
        let mut first = match format {
            "json" => json!({}),
            "flagd" => json!({"flags": {}}),
            "statsig" => json!({
                "feature_gates": {}, "dynamic_configs": {}, "layer_configs": {}, "experiment_to_layer": {},
                "condition_map": {},
            }),
            _ => json!({"version": 2, "features": []}),
        };
        for name in FIRST_FLAGS {
            site.put(&mut first, name, Some(site.new_flag(name)));
        }
        site.send(&format!("publish ENV FILE --format {format}"), &first).ok();
        site
    }

    fn new_flag(&self, name: &str) -> Value {
        match self.format {
            "json" => json!({"enabled": true, "title": "", "limits": {"tier": ""}}),
            "flagd" => json!({
                "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
                "metadata": {"owner": "x"}, "targeting": {"if": [{"==": [{"var": "tier"}, "x"]}, "on"]},
            }),
            "statsig" => json!({
                "type": "feature_gate", "entity": "feature_gate", "enabled": true, "defaultValue": false, "salt": "x",
                "idType": "userID", "description": "x",
                "rules": [{
                    "id": "r", "name": "r", "salt": "r", "idType": "userID", "passPercentage": 5, "returnValue": true,
                    "conditions": [],
                }],
            }),
            _ => json!({
                "name": name, "enabled": true, "description": "x",
                "strategies": [{"name": "flexibleRollout", "parameters": {"rollout": "5", "groupId": "x", "stickiness": "default"}}],
            }),
        }
    }

    fn field(&self, number: usize) -> &'static str {
        let fields = match self.format {
            "json" => ["/title", "/limits/tier"],
            "flagd" => ["/metadata/owner", "/targeting/if/0/==/1"],
            "statsig" => ["/description", "/salt"],
            _ => ["/description", "/strategies/0/parameters/groupId"],
        };
        fields[number]
    }

    fn flag<'a>(&self, document: &'a Value, name: &str) -> Option<&'a Value> {
        match self.format {
            "json" => document.get(name),
            "flagd" => document["flags"].get(name),
            "statsig" => document["feature_gates"].get(name),
            _ => document["features"].as_array()?.iter().find(|feature| feature["name"] == name),
        }
    }

    fn put(&self, document: &mut Value, name: &str, flag: Option<Value>) {
        let flags = match self.format {
            "json" => document,
            "flagd" => &mut document["flags"],
            "statsig" => &mut document["feature_gates"],
            _ => &mut document["features"],
        };
        match (flags, flag) {
            (Value::Array(features), flag) => {
                features.retain(|feature| feature["name"] != name);
                features.extend(flag);
            }
            (flags, Some(flag)) => flags[name] = flag,
            (flags, None) => drop(flags.as_object_mut().unwrap().remove(name)),
        }
    }

    fn observe(&self, document: &Value, name: &str, aspect: Aspect) -> Option<Value> {
        let flag = self.flag(document, name)?;
        // flagd's disabled boolean has its rules inside one that gives false.
        let is_forced = flag.pointer("/targeting/if/0") == Some(&json!(true));
        match aspect {
            Aspect::Existence => Some(true.into()),
            Aspect::Switch => Some((!is_forced && flag["enabled"] != false).into()),
            Aspect::Field(1) if is_forced => flag.pointer("/targeting/if/2/if/0/==/1").cloned(),
            Aspect::Field(number) => flag.pointer(self.field(number)).cloned(),
        }
    }

    /// Gives one field of a flag a new value, and returns that flag.
    fn change(&mut self, document: &mut Value) -> (&'static str, Aspect) {
        let names: Vec<_> = FLAGS.into_iter().filter(|name| self.flag(document, name).is_some()).collect();
        let name = self.random.choice(names).unwrap();
        let mut flag = self.flag(document, name).unwrap().clone();
        let number =
            Some(self.random.usize(..2)).filter(|it| flag.pointer(self.field(*it)).is_some()).unwrap_or(0);
        self.last_value += 1;
        *flag.pointer_mut(self.field(number)).unwrap() = format!("v{}", self.last_value).into();
        self.put(document, name, Some(flag));
        (name, Aspect::Field(number))
    }

    fn send(&mut self, line: &str, file: &Value) -> CommandOutput {
        let author = self.random.usize(..self.authors.len());
        let output = self.authors[author].with_file(line, file);
        self.log.push(format!("{author}: {line} {file}\n  {}{}", output.stdout, output.stderr));
        output
    }

    fn apply(&mut self, file: &Value, options: &str) -> CommandOutput {
        self.at.write(
            &if self.format == "json" { "ENV.json".to_owned() } else { format!("ENV.{}.json", self.format) },
            file,
        );
        let output = self.at.run(format!("apply DIR {options}").trim_end());
        self.log.push(format!("apply {options} {file}\n  {}{}", output.stdout, output.stderr));
        output
    }

    /// Makes an edit with a flag command.
    fn edit(&mut self) -> (&'static str, Aspect, CommandOutput) {
        let mut served = self.at.served();
        let name = self.random.choice(FLAGS).unwrap();
        let (line, name, aspect) = match (self.flag(&served, name), self.random.usize(..5)) {
            (None, _) => {
                self.put(&mut served, name, Some(self.new_flag(name)));
                ("object set ENV FILE".to_owned(), name, Aspect::Existence)
            }
            (_, 0) if !FIRST_FLAGS.contains(&name) => {
                (format!("flag delete ENV {name}"), name, Aspect::Existence)
            }
            (_, 0 | 1) => {
                let is_on = self.observe(&served, name, Aspect::Switch) == Some(true.into());
                (
                    format!("flag {} ENV {name}", if is_on { "disable" } else { "enable" }),
                    name,
                    Aspect::Switch,
                )
            }
            _ => {
                let (name, aspect) = self.change(&mut served);
                ("object set ENV FILE".to_owned(), name, aspect)
            }
        };
        let of_type = match self.format {
            "json" => "entry",
            "flagd" => "flag",
            "statsig" => "gate",
            _ => "feature",
        };
        let objects = json!({format!("{of_type}/{name}"): self.flag(&served, name)});
        (name, aspect, self.send(&line, &objects))
    }

    /// Names the version, because colleagues who both go back one step are refused for a minute.
    fn roll_back(&mut self) -> CommandOutput {
        let newest = self.at.admin.json("history ENV --limit 1")["releases"][0]["version"].as_u64().unwrap();
        self.send(&format!("rollback ENV --to {}", newest.max(2) - 1), &json!({}))
    }

    #[track_caller]
    fn check(&self, holds: bool, what: &str) {
        assert!(holds, "{what}, after\n{}", self.log.join("\n"));
    }

    #[track_caller]
    fn must_pass(&self, output: &CommandOutput) {
        self.check(output.code == 0 && !output.stdout.contains("(pin/"), "usual work meets the rule");
    }
}

#[test]
fn no_edit_disappears_without_an_override() {
    let mut outcomes = BTreeSet::new();
    for (format, uses_git) in FORMATS.into_iter().flat_map(|format| [(format, false), (format, true)]) {
        let mut site = Site::new(if uses_git { "git" } else { "files" }, format);
        let mut files = vec![site.at.served(); 2];
        let mut edits = BTreeMap::new();
        for step in 0..500 {
            // A short run can lack an outcome by chance, so it goes on until all three have occurred.
            if step >= 24 && outcomes.len() >= 3 {
                break;
            }
            let file = site.random.usize(..files.len());
            match site.random.usize(..10) {
                0..4 => {
                    let (name, aspect, output) = site.edit();
                    site.check(output.code == 0, "an edit is refused");
                    let served = site.at.served();
                    edits.retain(|&(edited, _), _| edited != name || aspect != Aspect::Existence);
                    edits.insert((name, aspect), site.observe(&served, name, aspect));
                }
                4 => {
                    let output = site.roll_back();
                    site.check(output.code == 0, "a rollback is refused");
                    let served = site.at.served();
                    edits.retain(|&(name, aspect), value| site.observe(&served, name, aspect) == *value);
                }
                5 => files[file] = site.at.served(),
                _ => {
                    site.change(&mut files[file]);
                    let over = if site.random.usize(..4) == 0 { site.random.choice(FLAGS) } else { None };
                    let options = match over {
                        Some(name) => format!("--over {name}"),
                        None if site.random.bool() => "--keep-pins".to_owned(),
                        None => String::new(),
                    };
                    let output = if uses_git {
                        site.apply(&files[file], &options)
                    } else {
                        site.send(format!("publish ENV FILE {options}").trim_end(), &files[file])
                    };
                    site.check([0, 4, 5].contains(&output.code), "a file fails");
                    outcomes.insert((output.code == 0, output.stdout.contains("pin/kept")));
                    let served = site.at.served();
                    for (&(name, aspect), value) in edits.iter().filter(|((name, _), _)| Some(*name) != over)
                    {
                        let holds = site.observe(&served, name, aspect) == *value;
                        site.check(holds, &format!("the edit of {name} ({aspect:?}) is gone"));
                    }
                    // A file has those edits now, or has overridden them.
                    if output.code == 0 {
                        edits.retain(|&(name, aspect), _| {
                            site.observe(&files[file], name, aspect) != site.observe(&served, name, aspect)
                        });
                    }
                }
            }
        }
    }
    assert_eq!(outcomes, [(false, false), (true, false), (true, true)].into());
}

#[test]
fn git_beside_edits_loses_nothing_and_asks_only_about_conflicts() {
    const ASPECTS: [Aspect; 4] = [Aspect::Existence, Aspect::Switch, Aspect::Field(0), Aspect::Field(1)];
    for format in FORMATS {
        let mut site = Site::new("merge", format);
        let mut file = site.at.served();
        site.apply(&file, "").ok();
        // What people have edited, and git does not have.
        let mut edited = BTreeSet::new();
        for _ in 0..30 {
            if site.random.bool() {
                let (name, aspect, output) = site.edit();
                site.check(output.code == 0, "an edit is refused");
                edited.insert((name, aspect));
                continue;
            }
            let before = site.at.served();
            let (name, aspect) = if site.random.usize(..4) == 0 {
                let name = site.random.choice(FLAGS).unwrap();
                site.put(&mut file, name, site.flag(&before, name).cloned());
                edited.retain(|(other, _)| *other != name);
                (name, Aspect::Existence)
            } else {
                site.change(&mut file)
            };
            let mut output = site.apply(&file, "");
            if output.code == 4 {
                // A pin has only hashes, so it cannot tell what git had of a flag that was edited and then deleted.
                let is_unknown = |name: &&str| {
                    edited.contains(&(*name, Aspect::Existence))
                        && site.flag(&file, name).is_some()
                        && edited.iter().any(|(other, it)| other == name && matches!(it, Aspect::Field(_)))
                };
                let is_both = [aspect, Aspect::Existence].iter().any(|it| edited.contains(&(name, *it)));
                let named = FLAGS.into_iter().filter(|name| output.stderr.contains(&format!("/{name}")));
                let named: Vec<_> = named.collect();
                let is_true = named.iter().all(|it| *it == name && is_both || is_unknown(it));
                site.check(is_true && site.at.served() == before, "harmless work is refused");
                edited.retain(|(name, _)| !named.contains(name));
                output = site.apply(&file, &format!("--over {}", named.join(",")));
            }
            site.check(output.code == 0, "a file fails");
            let served = site.at.served();
            let mut differs = false;
            for (flag, part) in FLAGS.into_iter().flat_map(|flag| ASPECTS.map(|part| (flag, part))) {
                let [was, sent, is] = [&before, &file, &served].map(|it| site.observe(it, flag, part));
                let is_edited = [part, Aspect::Existence].iter().any(|it| edited.contains(&(flag, *it)));
                let is_committed = (flag, part) == (name, aspect);
                site.check(!is_committed || is == sent, &format!("the commit of {flag} ({part:?}) is gone"));
                site.check(
                    is_committed || is == if is_edited { was } else { sent.clone() },
                    &format!("{flag} ({part:?}) is wrong"),
                );
                differs |= is != sent;
            }
            let drift = site.at.run("drift DIR");
            site.check(!differs || drift.code != 0, "drift hides an edit");
            site.check(
                !differs || format!("{}{}", output.stdout, output.stderr).contains("pin/kept"),
                "apply hides an edit",
            );
        }
    }
}

#[test]
fn commit_switches_a_flag_off_that_was_disabled_and_enabled_by_hand() {
    for format in FORMATS {
        let mut site = Site::new("off", format);
        let on = site.at.served();
        site.apply(&on, "").ok();
        site.at.run("flag disable ENV cart").ok();
        let off = site.at.served();
        site.at.run("flag enable ENV cart").ok();
        site.apply(&off, "").ok();
        site.check(site.observe(&site.at.served(), "cart", Aspect::Switch) == Some(false.into()), "it is on");
        // Now git has it off, so the same file leaves an enabling alone.
        site.at.run("flag enable ENV cart").ok();
        site.apply(&off, "").ok();
        site.check(site.observe(&site.at.served(), "cart", Aspect::Switch) == Some(true.into()), "it is off");
    }
}

#[test]
fn over_says_that_it_switches_a_flag_on() {
    let mut site = Site::new("over", "json");
    let mut file = site.at.served();
    site.apply(&file, "").ok();
    site.at.admin.with_file("flag set ENV FILE --merge", &json!({"cart": {"title": "by hand"}})).ok();
    site.at.run("flag disable ENV cart").ok();
    file["cart"]["title"] = "in git".into();
    site.apply(&file, "")
        .fails(4, &["switched entry/cart off", "may switch the flag on, add: --over entry/cart"]);
    let output = site.apply(&file, "--over cart");
    assert!(output.stdout.contains("may switch the flag on"), "{}", output.stdout);
    assert_eq!(site.at.served(), file);
}

#[test]
fn publish_does_not_undo_that_of_a_colleague() {
    for format in FORMATS {
        let mut site = Site::new("two", format);
        let (mut anns, mut bobs) = (site.at.served(), site.at.served());
        let (name, _) = site.change(&mut anns);
        site.put(&mut bobs, "chat", Some(site.new_flag("chat")));
        let [ann, bob, _] = &site.authors;
        ann.with_file("publish ENV FILE", &anns).ok();
        let ways = [name, "-ann", "meridian rollback", "add: --expect-version 2"];
        bob.with_file("publish ENV FILE", &bobs).fails(4, &ways);
        assert_eq!(site.at.served(), anns);
        bob.with_file("publish ENV FILE --expect-version 2", &bobs).ok();
        // Her file lacks his new flag too, but one that has his changes passes.
        ann.with_file("publish ENV FILE", &anns).fails(4, &["-bob", "--expect-version 3"]);
        site.put(&mut bobs, "invoices", Some(site.new_flag("invoices")));
        site.authors[0].with_file("publish ENV FILE", &bobs).ok();
    }
}

#[test]
fn later_versions_do_not_expose_the_publish_of_a_colleague() {
    let site = Site::new("later", "json");
    let [ann, bob, _] = &site.authors;
    let mut bobs = site.at.served();
    let mut anns = bobs.clone();
    for flag in ["cart", "search"] {
        anns[flag]["title"] = "new".into();
        ann.with_file("publish ENV FILE", &anns).ok();
    }
    ann.run("flag disable ENV banner").ok();
    bobs["search"]["title"] = "new".into();
    bob.with_file("publish ENV FILE --keep-pins", &bobs)
        .fails(4, &["entry/cart", "version 2", "--expect-version 4"]);
}

#[test]
fn commit_can_change_what_git_has_taken_over() {
    for (name, has_policy) in [("taken-in-part", false), ("taken-in-stages", true)] {
        let at = Fixture::staged(name, "json", "{}");
        let apply = |pool: u32, wait: u32, x: u32| {
            at.write("ENV.json", json!({"db": {"pool": pool, "wait": wait}, "x": x}));
            at.run("apply DIR").ok();
        };
        if !has_policy {
            at.run("rollout use ENV now").ok();
        }
        apply(1, 1, 1);
        if has_policy {
            at.finish_rollout();
        }
        let edit = json!({"entry/db": {"pool": 3, "wait": 9}});
        at.admin.with_file("flag set ENV FILE --merge --now --reason slow", &edit).ok();
        // Git takes over a part of the edit, or all of it in a rollout that the next commit aborts.
        let wait = if has_policy { 9 } else { 1 };
        apply(3, wait, 2);
        apply(1, wait, 3);
        if has_policy {
            at.finish_rollout();
        }
        assert_eq!(at.served(), json!({"db": {"pool": 1, "wait": 9}, "x": 3}), "{name}");
    }
}

#[test]
fn saved_flag_that_undoes_its_own_change_is_not_ignored() {
    let site = Site::new("resent", "json");
    let mut saved: Value = serde_json::from_str(&site.at.run("flag get ENV cart").ok()).unwrap();
    let first = saved.clone();
    saved["entry/cart"]["title"] = "new".into();
    site.at.admin.with_file("flag set ENV FILE", &saved).ok();
    site.at.admin.with_file("flag set ENV FILE", &first).fails(4, &["a change of your own"]);
}

#[test]
fn refusal_names_all_objections() {
    let site = Site::new("all", "flagd");
    let mut file = site.at.served();
    site.at.run("flag disable ENV cart").ok();
    file["flags"]["search"]["targeting"] = json!({"iff": [true, "on"]});
    let refusal = site.at.admin.with_file("publish ENV FILE", &file);
    refusal.fails(4, &["add: --over flag/cart", "\nalso: ", "--accept fault"]);
}

#[test]
fn usual_work_needs_no_override() {
    for format in FORMATS {
        let mut site = Site::new("usual", format);
        // One person's files, of which each is stale for the other.
        let mut files = vec![site.at.served(); 2];
        for _ in 0..4 {
            let file = &mut files[site.random.usize(..2)];
            site.change(file);
            let output = site.at.admin.with_file("publish ENV FILE", file);
            site.must_pass(&output);
        }
        // Edits, and then `get` and `publish` as it suggests.
        for _ in 0..3 {
            for _ in 0..3 {
                let (.., output) = site.edit();
                site.check(output.code == 0, "an edit is refused");
            }
            let got = site.at.run("get ENV");
            let option = &got.stderr[got.stderr.find("--expect-version").unwrap()..];
            let mut file = serde_json::from_str(&got.stdout).unwrap();
            site.change(&mut file);
            let output = site.send(&format!("publish ENV FILE {}", option.trim()), &file);
            site.must_pass(&output);
        }
        // A correction after a rollback, by `publish` and then from git.
        for uses_git in [false, true] {
            let send = |site: &mut Site, file: &Value| {
                let output =
                    if uses_git { site.apply(file, "") } else { site.send("publish ENV FILE", file) };
                site.must_pass(&output);
            };
            let mut file = site.at.served();
            site.change(&mut file);
            send(&mut site, &file);
            let mut bad = file.clone();
            let (name, Aspect::Field(number)) = site.change(&mut bad) else { unreachable!() };
            send(&mut site, &bad);
            let output = site.roll_back();
            site.must_pass(&output);
            let mut flag = site.flag(&bad, name).unwrap().clone();
            *flag.pointer_mut(site.field(number)).unwrap() = format!("corrected {uses_git}").into();
            site.put(&mut bad, name, Some(flag));
            send(&mut site, &bad);
        }
    }
}
