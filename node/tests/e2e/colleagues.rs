//! Two people edit the same flags, in the console and with `flag set`: no acknowledged change disappears, only a true conflict
//! needs a decision, and the console publishes only what it has shown.

use std::collections::BTreeSet;

use fastrand::Rng;
use serde_json::{Value, json};

use super::support::{Fixture, http_get_with, http_post_with, until};

const FORMATS: [&str; 4] = ["json", "flagd", "statsig", "unleash"];
const FLAGS: [&str; 2] = ["cart", "search"];

/// The plan for which each flag is on from the start.
const FIRST_PLAN: &str = "first";

/// Each step checks these drafts, and the end of a run checks all.
const RECENT_DRAFTS: usize = 4;

/// An environment with the `FLAGS`, through the routes of the console.
struct Console {
    at: Fixture,
    format: &'static str,
    token: String,
}

impl Console {
    fn new(name: &str, format: &'static str) -> Self {
        let project = format!("colleagues-{name}-{format}");
        let at = Fixture::empty(&project);
        // A token may have only two waiting dry runs, and other tests share that of the admin.
        let token = at
            .run(&format!("operator create {project} --role publisher --project {project}"))
            .ok()
            .trim()
            .to_owned();
        let console = Self { at, format, token };
        let mut first = json!({"format": format});
        for name in FLAGS {
            if format == "json" {
                first["put"][console.id(name)] =
                    json!({"description": "", "enabled": true, "rules": [FIRST_PLAN]});
            } else {
                first["create"][name] = json!({"rules": [rule(FIRST_PLAN)]});
            }
        }
        console.change(&first);
        console
    }

    fn id(&self, name: &str) -> String {
        match self.format {
            "json" => format!("entry/{name}"),
            "flagd" => format!("flag/{name}"),
            "statsig" => format!("gate/{name}"),
            _ => format!("feature/{name}"),
        }
    }

    fn ask(&self, route: &str, query: &str, body: Option<&Value>) -> (u16, Value) {
        let (address, path) =
            (&self.at.cluster.admin["solo"], format!("/{route}/{}{query}", self.at.environment));
        let header = format!("authorization: Bearer {}", self.token);
        let (status, text) = match body {
            Some(body) => http_post_with(address, &path, &[&header], &body.to_string()),
            None => http_get_with(address, &path, &[&header]),
        }
        .unwrap();
        (status, serde_json::from_str(&text).unwrap())
    }

    fn post(&self, body: &Value) -> (u16, Value) {
        self.ask("objects", "", Some(body))
    }

    #[track_caller]
    fn change(&self, body: &Value) -> Value {
        let (status, answer) = self.post(body);
        assert_eq!(status, 200, "{body}: {answer}");
        answer
    }

    /// The newest version, and a flag as the form has it. Plain JSON has no form, so that is its text.
    fn read(&self, name: &str) -> (u64, Value) {
        let found = self.ask("objects", &format!("?id={name}"), None).1;
        let flag = match self.format {
            "json" => serde_json::from_str(found["object"]["text"].as_str().unwrap()).unwrap(),
            _ => found["object"]["rules"].clone(),
        };
        (found["release"]["version"].as_u64().unwrap(), flag)
    }

    /// The request for a flag that was read in `version`, and then edited.
    fn draft(&self, name: &str, version: u64, flag: Value) -> Value {
        let kind = if self.format == "json" { "text" } else { "rules" };
        json!({kind: {self.id(name): flag}, "read_in_version": {self.id(name): version}})
    }

    /// The request that publishes a draft, and the answer to its dry run.
    fn review(&self, draft: &Value) -> (Value, (u16, Value)) {
        let mut request = draft.clone();
        request["based_on_version"] = self.ask("objects", "?limit=1", None).1["release"]["version"].take();
        let answer = self.ask("objects", "?dry_run", Some(&request));
        (request, answer)
    }

    fn gives(&self, name: &str, user: &str, plan: &str) -> bool {
        if self.format == "json" {
            let flag = self.read(name).1;
            return flag["enabled"] == true && flag["rules"].as_array().unwrap().contains(&plan.into());
        }
        let trial = json!({"id": self.id(name), "context": {"id": user, "plan": plan}});
        let (status, tried) = self.ask("evaluate", "", Some(&trial));
        assert_eq!(status, 200, "{tried}");
        tried["published"]["value"] == true
    }
}

fn rule(plan: &str) -> Value {
    let condition =
        json!({"kind": "attribute", "attribute": "plan", "operator": "is_one_of", "values": [plan]});
    json!({"conditions": [condition], "share": 100, "gives": "on"})
}

/// What the acknowledged changes have made of a flag.
#[derive(Clone, Debug, Default)]
struct Flag {
    description: String,
    rules: Rules,
    is_off: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Rules {
    plans: BTreeSet<String>,
    allowed: BTreeSet<String>,
    denied: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Edit {
    Description,
    Rule,
    Both,
    Allow,
    Deny,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tool {
    Console,
    File,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Merged(Tool),
    Conflict(Tool),
    ReviewedAgain,
}

struct Draft {
    flag: usize,
    tool: Tool,
    edit: Edit,
    /// The new description, plan or user. Each is used once.
    word: String,
    read: Flag,
    /// The request of the console, or the file.
    json: Value,
}

impl Draft {
    fn edits_description(&self) -> bool {
        matches!(self.edit, Edit::Description | Edit::Both)
    }

    fn edits_rules(&self) -> bool {
        matches!(self.edit, Edit::Rule | Edit::Both)
    }

    /// Whether the description and the rules conflict.
    fn conflicts(&self, now: &Flag) -> [bool; 2] {
        [
            self.edits_description() && now.description != self.read.description,
            self.edits_rules() && now.rules != self.read.rules,
        ]
    }

    fn apply(&self, flag: &mut Flag, keep: &str) {
        let [loses_description, loses_rules] =
            self.conflicts(flag).map(|conflicts| conflicts && keep == "theirs");
        if self.edits_description() && !loses_description {
            flag.description.clone_from(&self.word);
        }
        let words = match self.edit {
            Edit::Allow => &mut flag.rules.allowed,
            Edit::Deny => &mut flag.rules.denied,
            Edit::Rule | Edit::Both if !loses_rules => {
                flag.rules.clone_from(&self.read.rules);
                &mut flag.rules.plans
            }
            Edit::Description | Edit::Rule | Edit::Both => return,
        };
        words.insert(self.word.clone());
    }
}

struct Team {
    console: Console,
    random: Rng,
    flags: [Flag; 2],
    /// The words of the rules in all drafts so far.
    words: Vec<(Edit, String)>,
    outcomes: BTreeSet<Outcome>,
    log: Vec<String>,
}

impl Team {
    fn new(format: &'static str) -> Self {
        let seed = std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap());
        Self {
            console: Console::new("team", format),
            random: Rng::with_seed(seed),
            flags: Default::default(),
            words: Vec::new(),
            outcomes: BTreeSet::new(),
            log: vec![format!("CI_SEED={seed}, {format}")],
        }
    }

    fn begin(&mut self) -> Draft {
        let console = &self.console;
        // Most work meets on one flag.
        let flag = usize::from(self.random.usize(..5) == 0);
        let (name, id) = (FLAGS[flag], console.id(FLAGS[flag]));
        let tool = if self.random.usize(..3) == 0 { Tool::File } else { Tool::Console };
        let edits = [Edit::Description, Edit::Rule, Edit::Both, Edit::Allow, Edit::Deny];
        let names_users = tool == Tool::Console && console.format != "json";
        let edit = edits[self.random.usize(..if names_users { 5 } else { 3 })];
        let word = format!("w{}", self.words.len());
        self.words.push((edit, word.clone()));
        let mut draft = Draft { flag, tool, edit, word, read: self.flags[flag].clone(), json: Value::Null };

        let (version, mut form) = console.read(name);
        if draft.edits_description() {
            form["description"] = draft.word.as_str().into();
        }
        if draft.edits_rules() {
            let new = if console.format == "json" { draft.word.as_str().into() } else { rule(&draft.word) };
            form["rules"].as_array_mut().unwrap().push(new);
        }
        let adjust = |verb: &str| json!({"adjust": {&id: {verb: {"users": [draft.word]}}}, "read_in_version": {&id: version}});
        draft.json = match edit {
            Edit::Allow => adjust("allow"),
            Edit::Deny => adjust("deny"),
            Edit::Description | Edit::Rule | Edit::Both => console.draft(name, version, form),
        };
        if tool == Tool::File {
            // A dry run knows how each format writes the edit.
            let (_, (_, preview)) = console.review(&draft.json);
            draft.json = serde_json::from_str(&console.at.run(&format!("flag get ENV {name}")).ok()).unwrap();
            let text = preview["changed"][0]["text"].as_str().unwrap_or_else(|| panic!("{preview}"));
            draft.json[id] = serde_json::from_str(text).unwrap();
        }
        draft
    }

    /// The colleague's draft is published between the review and the publish.
    fn finish(&mut self, draft: &Draft, colleagues: Option<Draft>) {
        let flag = &self.flags[draft.flag];
        let is_conflict = draft.conflicts(flag).contains(&true);
        if is_conflict {
            self.outcomes.insert(Outcome::Conflict(draft.tool));
        } else if flag.description != draft.read.description || flag.rules != draft.read.rules {
            self.outcomes.insert(Outcome::Merged(draft.tool));
        }
        match draft.tool {
            Tool::File => self.set(draft, is_conflict),
            Tool::Console => self.publish(draft, is_conflict, colleagues),
        }
        self.check_flag(draft.flag, RECENT_DRAFTS);
    }

    fn set(&mut self, draft: &Draft, is_conflict: bool) {
        // One's own later change is never merged into a file.
        let project = format!("colleagues-team-{}", self.console.format);
        let author = self
            .console
            .at
            .operator(&format!("{project}-{} --role publisher --project {project}", self.log.len()));
        let output = author.with_file("flag set ENV FILE", &draft.json);
        self.log.push(format!("flag set {}\n  {}{}", draft.json, output.stdout, output.stderr));
        self.check(output.code == if is_conflict { 4 } else { 0 }, "exactly a conflict is refused");
        if !is_conflict {
            draft.apply(&mut self.flags[draft.flag], "mine");
        }
    }

    fn publish(&mut self, draft: &Draft, is_conflict: bool, colleagues: Option<Draft>) {
        let (name, id) = (FLAGS[draft.flag], self.console.id(FLAGS[draft.flag]));
        let keep = if self.random.bool() { "mine" } else { "theirs" };
        let (mut request, (mut status, mut shown)) = self.console.review(&draft.json);
        self.log.push(format!("review {:?} {request}\n  {shown}", draft.edit));
        self.check(status == if is_conflict { 409 } else { 200 }, "exactly a conflict needs a decision");
        if is_conflict {
            request["keep"][id] = keep.into();
            (request, (status, shown)) = self.console.review(&request);
            self.log.push(format!("keep {keep}\n  {shown}"));
            self.check(status == 200, "a decision ends the conflict");
        }
        let reviewed = self.console.read(name).1;
        if let Some(colleagues) = colleagues {
            self.finish(&colleagues, None);
        }
        let is_overtaken = self.console.read(name).1 != reviewed;
        let (status, published) = self.console.post(&request);
        self.log.push(format!("publish {}\n  {published}", draft.word));
        if is_overtaken {
            self.check(status == 409, "nothing unseen is published");
            self.outcomes.insert(Outcome::ReviewedAgain);
            return self.finish(draft, None);
        }
        self.check(status == 200 && published["diff"] == shown["diff"], "what was shown is published");
        draft.apply(&mut self.flags[draft.flag], keep);
    }

    fn switch(&mut self) {
        let flag = &mut self.flags[0];
        let line = format!("flag {} ENV {}", if flag.is_off { "enable" } else { "disable" }, FLAGS[0]);
        flag.is_off = !flag.is_off;
        self.console.at.run(&line).ok();
        self.log.push(line);
        self.check_flag(0, RECENT_DRAFTS);
    }

    /// Asks the evaluator about the plans and users of the last drafts, also those that no acknowledged change has.
    fn check_flag(&self, number: usize, drafts: usize) {
        let (name, Flag { description, rules, is_off }) = (FLAGS[number], &self.flags[number]);
        self.check(
            self.console.read(name).1["description"] == **description,
            "the description is the expected one",
        );
        for (edit, word) in self.words.iter().rev().take(drafts) {
            let (user, plan, is_on) = match edit {
                Edit::Description => continue,
                Edit::Rule | Edit::Both => ("anybody", &**word, rules.plans.contains(word)),
                Edit::Allow => (&**word, "none", rules.allowed.contains(word)),
                Edit::Deny => (&**word, FIRST_PLAN, !rules.denied.contains(word)),
            };
            let is_on = is_on && !is_off;
            self.check(
                self.console.gives(name, user, plan) == is_on,
                &format!("{name} is {is_on} for {user} in {plan}"),
            );
        }
    }

    #[track_caller]
    fn check(&self, holds: bool, what: &str) {
        assert!(holds, "it is not true that {what}, after\n{}", self.log.join("\n"));
    }
}

#[test]
fn no_acknowledged_change_disappears_and_only_a_true_conflict_needs_a_decision() {
    const OUTCOMES: usize = 5;
    let mut outcomes = BTreeSet::new();
    for format in FORMATS {
        let mut team = Team::new(format);
        team.outcomes = outcomes;
        let mut drafts = [None, None];
        for step in 0..400 {
            // Short runs can lack an outcome by chance, so the last one goes on until all have occurred.
            if step >= 40 && (team.outcomes.len() == OUTCOMES || FORMATS.last() != Some(&format)) {
                break;
            }
            let person = team.random.usize(..2);
            match drafts[person].take() {
                None => drafts[person] = Some(team.begin()),
                Some(draft) => {
                    let is_race = draft.tool == Tool::Console && team.random.usize(..4) == 0;
                    team.finish(&draft, drafts[1 - person].take_if(|_| is_race));
                }
            }
            if team.random.usize(..if team.flags[0].is_off { 4 } else { 12 }) == 0 {
                team.switch();
            }
        }
        if team.flags[0].is_off {
            team.switch();
        }
        (0..FLAGS.len()).for_each(|flag| team.check_flag(flag, usize::MAX));
        outcomes = team.outcomes;
    }
    assert_eq!(outcomes.len(), OUTCOMES, "{outcomes:?}");
}

/// A draft of `cart` with a new description.
fn described(console: &Console, description: &str) -> Value {
    let (version, mut form) = console.read("cart");
    form["description"] = description.into();
    console.draft("cart", version, form)
}

#[test]
fn flag_that_a_colleague_has_deleted_returns_only_by_a_decision() {
    for format in FORMATS {
        let console = Console::new("deleted", format);
        let (id, mut draft) = (console.id("cart"), described(&console, "mine"));
        let file = console.at.run("flag get ENV cart search").ok();
        let project = format!("colleagues-deleted-{format}");
        let colleague = console.at.operator(&format!("{project}-bob --role publisher --project {project}"));
        colleague.run("flag delete ENV cart").ok();

        console.at.write("untouched", file);
        console.at.run("flag set ENV DIR/untouched").says(&["unchanged"]);
        assert_eq!(console.post(&draft).0, 409);
        draft["keep"][&id] = "theirs".into();
        assert_eq!(console.change(&draft)["unchanged"], true);
        draft["keep"][&id] = "mine".into();
        assert_eq!(console.change(&draft)["changed"][0]["effect"], "added");
        assert!(
            console.read("cart").1["description"] == "mine" && console.gives("cart", "anybody", FIRST_PLAN)
        );
    }
}

#[test]
fn each_change_has_its_own_version_and_may_name_newer_segments() {
    for format in ["flagd", "statsig", "unleash"] {
        let console = Console::new("versions", format);
        let segment = |plan| json!({"kind": "segment", "rules": [rule(plan)]});
        let (first, mut cart) = console.read("cart");
        console.change(&described(&console, "theirs"));
        console.change(&json!({"create": {"staff": segment("staff")}}));
        console.at.run("flag allow ENV search u-1").ok();
        let (later, mut search) = console.read("search");

        for (flag, segment) in [(&mut cart, "staff"), (&mut search, "beta")] {
            let rule = json!({"conditions": [{"kind": "segment", "segment": segment}], "gives": "on"});
            flag["rules"].as_array_mut().unwrap().push(rule);
        }
        let [cart_id, search_id] = FLAGS.map(|name| console.id(name));
        console.change(&json!({
            "create": {"beta": segment("beta")},
            "rules": {&cart_id: cart, &search_id: search},
            "read_in_version": {cart_id: first, search_id: later},
        }));
        assert_eq!(console.read("cart").1["description"], "theirs");
        for (flag, user, plan) in
            [("cart", "u-2", "staff"), ("search", "u-2", "beta"), ("search", "u-1", "none")]
        {
            assert!(console.gives(flag, user, plan), "{format}: {flag} for {user} in {plan}");
        }
    }
}

#[test]
fn review_outlasts_a_stop_but_not_a_resume_and_no_stop_ends_unseen() {
    let console = Console::new("stops", "flagd");
    let (request, _) = console.review(&described(&console, "before the stop"));
    console.at.run("flag stop ENV cart").ok();
    console.change(&request);

    let mut resume = json!({"resume": {"cart": true}, "read_in_version": {"cart": 1}});
    let (_, (status, refusal)) = console.review(&resume);
    assert!(status == 409 && refusal["findings"][0]["rule"] == "objects/conflict", "{refusal}");
    let (request, _) = console.review(&described(&console, "during the stop"));
    resume["keep"]["cart"] = "mine".into();
    console.change(&resume);
    assert_eq!(console.post(&request).0, 409);
}

#[test]
fn queue_stores_the_merged_flag() {
    let console = Console::new("queue", "flagd");
    let mut draft = described(&console, "queued");
    console.at.run("rollout use ENV slow").ok();
    console.at.run("flag allow ENV cart u-1").ok();
    draft["queue"] = true.into();
    assert!(console.change(&draft)["queued"].is_object());
    console.at.finish_rollout();
    until("the queue is released", || console.read("cart").1["description"] == "queued");
    assert!(console.gives("cart", "u-1", "none"));
}

#[test]
fn merged_flag_passes_the_checks_and_a_reading_must_be_usable() {
    let console = Console::new("checks", "json");
    let draft = described(&console, "mine");
    console.change(&json!({"merge": {"cart": {"owner": "ann"}}}));
    console.at.write(
        "schema",
        json!({"not": {"required": ["owner"], "properties": {"description": {"const": "mine"}}}}),
    );
    console.at.run("schema set ENV DIR/schema --flag cart").ok();
    assert_eq!(console.post(&draft).1["reason"], "schema-refused");

    for (fields, expected) in [
        (json!({"read_in_version": {"entry/search": 99}}), "not in the history"),
        (json!({"read_in_version": {"search": 1}}), "has a reading, but no change"),
        (json!({"keep": {"entry/search": "mine"}}), "`read_in_version` lacks"),
    ] {
        let mut request = fields;
        request["put"]["entry/search"] = true.into();
        let (_, refusal) = console.post(&request);
        assert!(refusal["error"].as_str().is_some_and(|error| error.contains(expected)), "{refusal}");
    }
}
