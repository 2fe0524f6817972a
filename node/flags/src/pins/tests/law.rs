//! The law of a stop: after a stop, any accepted writes and a resume, the document is what those writes alone would have
//! made. In between, only the stopped flag differs from that. Each write goes to two environments, and one has no stops.

#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use meridian_model::Format;
use serde_json::Value;

use super::documents::{VALUES, document};
use super::environment::Environment;
use crate::edits::{self, Change, Content, Rewording};
use crate::json::Node;
use crate::json::text::{Layout, quoted};
use crate::objects::{Id, Index, ObjectError, STOP_RECORD, SafeValue, changed_ids, why_no_flag};
use crate::stops::{self, Stop};
use crate::{formats, rules};

/// The number of sequences.
const SEQUENCES: &str = "MERIDIAN_TEST_SEQUENCES";

/// A directory with documents of any format. A case of Unleash's client specification counts as its `state`.
const DIRECTORY: &str = "MERIDIAN_TEST_PROJECTS";

const DOCUMENTS_PER_FORMAT: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Stop,
    Publish,
    PublishOfSaved,
    Rollback,
    Put,
    PutOfSaved,
    Merge,
    MergeOfServed,
    GetAndSet,
    Text,
    Rules,
    Copy,
    Disable,
    Delete,
    FlagRollback,
}

const FORMS: [Form; 15] = [
    Form::Stop,
    Form::Publish,
    Form::PublishOfSaved,
    Form::Rollback,
    Form::Put,
    Form::PutOfSaved,
    Form::Merge,
    Form::MergeOfServed,
    Form::GetAndSet,
    Form::Text,
    Form::Rules,
    Form::Copy,
    Form::Disable,
    Form::Delete,
    Form::FlagRollback,
];

/// How many writes of each form were accepted.
type Counts = BTreeMap<Form, u64>;

#[test]
fn resume_gives_what_the_writes_alone_would_have_made() {
    let sequences = std::env::var(SEQUENCES).map_or(600, |number| number.parse().unwrap());
    let seed = std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap());
    let counts = generated(seed, sequences).unwrap_or_else(|breach| panic!("CI_SEED={seed}: {breach}"));
    println!("{sequences} sequences: {counts:?}");
    assert!(covers_each_form(&counts, sequences), "{counts:?}");
}

fn covers_each_form(counts: &Counts, sequences: u64) -> bool {
    FORMS.iter().all(|form| counts.get(form).is_some_and(|count| *count > sequences / 100))
}

#[test]
fn edit_that_stops_and_copy_of_a_new_flag_give_the_value_of_a_stop() {
    let mut random = Rng::with_seed(1);
    for format in Format::ALL.into_iter().cycle().take(200) {
        let old = formats::index(format, document(format, &mut random).into()).unwrap();
        for flag in old.objects() {
            let Ok(Some(stop)) = Stop::new(&old, &flag.id, None) else { continue };
            let json = Bytes::from(old.text(flag));
            let edit = Rewording { content: Content::Text(json.clone()), active: Some(false) };
            let copy = (format != Format::Flagd && ["true", "false"].contains(&&*stop.value.json))
                .then(|| Change::Put(stops::stopped(&flag.id, json)));
            for change in [Change::Reword(edit)].into_iter().chain(copy) {
                let new = old.edited(edits::edit(&old, &[(flag.id.clone(), change)]).unwrap()).unwrap();
                assert_eq!(SafeValue::of(&new, &flag.id).as_ref(), Some(&stop.value), "{}", line(&new));
            }
        }
    }
}

#[test]
#[ignore = "needs real documents in MERIDIAN_TEST_PROJECTS"]
fn law_of_a_stop_holds_in_real_documents() {
    fn files(path: &Path) -> Vec<Bytes> {
        if let Ok(entries) = path.read_dir() {
            return entries.flat_map(|entry| files(&entry.unwrap().path())).collect();
        }
        let bytes = std::fs::read(path).unwrap();
        let state =
            serde_json::from_slice::<Value>(&bytes).unwrap_or_default().get("state").map(Value::to_string);
        vec![state.map_or(bytes, String::into_bytes).into()]
    }
    let files = files(std::env::var(DIRECTORY).unwrap().as_ref());
    for format in Format::ALL {
        let valid = files.iter().filter(|file| formats::check(format, file).is_accepted());
        let pool: Vec<_> =
            valid.map(|file| Arc::new(formats::index(format, file.clone()).unwrap())).collect();
        let mut counts = Counts::new();
        for (seed, first) in (0..).zip(pool.iter().cycle().take(3 * pool.len())) {
            walk(seed, first, &pool, &mut counts).unwrap_or_else(|breach| panic!("{breach}"));
        }
        println!("{} documents as {format}: {counts:?}", pool.len());
    }
}

fn generated(seed: u64, sequences: u64) -> Result<Counts, String> {
    let mut random = Rng::with_seed(seed);
    let mut pools = Format::ALL.map(|_| Vec::new());
    let mut counts = Counts::new();
    // A seed that is short of a rare form runs longer.
    let length =
        |counts: &Counts| if covers_each_form(counts, sequences) { sequences } else { 10 * sequences };
    while counts.values().sum::<u64>() < length(&counts) {
        let format = random.choice(Format::ALL).unwrap();
        let pool = &mut pools[format as usize];
        let mut text = document(format, &mut random);
        if random.u8(..8) == 0 {
            text = format!("{:#}", serde_json::from_str::<Value>(&text).unwrap());
        }
        let first = Arc::new(formats::index(format, text.into()).unwrap());
        pool.insert(0, first.clone());
        pool.truncate(DOCUMENTS_PER_FORMAT);
        walk(random.u64(..), &first, pool, &mut counts)?;
        for next in pools.iter().filter_map(|pool| random.choice(pool)) {
            for id in ids(&first).iter().filter(|id| next.counterpart(id).is_some()) {
                check_rollout(&first, next, id)
                    .map_err(|law| format!("{id} from {}\nto {}\n{law}", line(&first), line(next)))?;
            }
        }
    }
    Ok(counts)
}

/// A stop meets a rollout that may change the format, or the flag's target, type or switch.
fn check_rollout(settled: &Arc<Index>, next: &Arc<Index>, id: &Id) -> Result<(), &'static str> {
    let mut done = Environment::new(settled);
    done.releases.push(next.clone());
    if settled.counterpart(id).and_then(|id| done.stop_during_rollout(&id)).is_none() {
        return Ok(());
    }
    let mut aborted = done.clone();
    aborted.abort().ok_or("an abort is refused")?;
    for (mut environment, file) in [(aborted, settled), (done, next)] {
        let id = file.counterpart(id).unwrap();
        let served = environment.served().clone();
        let value = SafeValue::of(&served, &id).ok_or("a version lacks the stop")?;
        if !file.targets(&id).all(|target| served.targets(&id).any(|kept| kept == target)) {
            return Err("a target loses the flag");
        } else if environment.has_undone {
            return Err("an abort undoes the stop");
        }
        // Values of two types leave only a kill switch.
        if environment.pins.iter().all(|(_, pin)| pin.stop.is_some()) {
            environment.publish(file).ok_or("the version's own file is refused")?;
            if SafeValue::of(environment.served(), &id) != Some(value) {
                return Err("a publish undoes the stop");
            }
        }
    }
    Ok(())
}

/// Each accepted write ends one sequence, because a resume is tried after it. Writes take their content from the `pool`.
fn walk(seed: u64, first: &Arc<Index>, pool: &[Arc<Index>], counts: &mut Counts) -> Result<(), String> {
    let mut random = Rng::with_seed(seed);
    let mut pair = Pair { stopped: Environment::new(first), alone: Environment::new(first) };
    let mut steps = Vec::new();
    for step in 0..10 {
        let form = if step == 0 { Form::Stop } else { random.choice(FORMS).unwrap() };
        let mut next = pair.clone();
        match next.write(form, random.choice(pool).unwrap(), &mut random) {
            Some(()) => pair = next,
            None if step == 0 => return Ok(()),
            None => continue,
        }
        *counts.entry(form).or_default() += 1;
        steps.push((form, pair.clone()));
        pair.check_between().map_err(|law| story(law, first, &steps))?;
        if form != Form::Stop {
            pair.check_abort().map_err(|law| story(law, first, &steps))?;
        }
        pair.clone().check_resume().map_err(|law| story(&law, first, &steps))?;
    }
    Ok(())
}

fn story(breach: &str, first: &Index, steps: &[(Form, Pair)]) -> String {
    let steps = steps.iter().map(|(form, Pair { stopped, alone })| {
        let stops: Vec<_> = stopped.stopped().collect();
        format!(
            "{form:?} under {stops:?}\n  served {}\n  alone  {}\n",
            line(stopped.served()),
            line(alone.served())
        )
    });
    format!("from {}\n{}{breach}", line(first), steps.collect::<String>())
}

fn line(document: &Index) -> String {
    Layout::default().write(text(document))
}

pub(super) fn text(document: &Index) -> &str {
    str::from_utf8(document.document()).unwrap()
}

/// The ids of all objects and nested flags, with the labels that a refusal offers.
fn ids(document: &Index) -> Vec<Id> {
    let objects = document.objects().iter();
    let mut ids: Vec<_> =
        objects.flat_map(|it| document.nested_in(&it.id).chain([it])).map(|it| it.id.clone()).collect();
    for path in ["entry/l.a", "entry/l.a.retry"].into_iter().filter(|path| document.get(path).is_none()) {
        if let Some(ObjectError::Ambiguous(choices)) = why_no_flag(document, path) {
            ids.extend(choices);
        }
    }
    ids
}

#[derive(Clone)]
struct Pair {
    stopped: Environment,
    alone: Environment,
}

impl Pair {
    /// `None` if the write is refused, or has no meaning here.
    fn write(&mut self, form: Form, other: &Arc<Index>, random: &mut Rng) -> Option<()> {
        let served = self.stopped.served().clone();
        let stopped = random.choice(self.stopped.stopped().cloned().collect::<Vec<_>>());
        let id = match (stopped, random.u8(..4)) {
            (Some(id), 0) => served.owner(&id).unwrap_or(id),
            (Some(id), 1 | 2) if form != Form::Delete => id,
            _ => random.choice(ids(&served))?,
        };
        let version = random.u64(1..=self.stopped.version());
        let seed = random.u64(..);
        if form == Form::Stop {
            let chosen = random.choice(VALUES);
            let value = if random.bool() { chosen } else { None };
            self.stopped.stop(&id, value).or_else(|| self.stopped.stop(&id, None))?;
            self.alone.releases.push(self.alone.served().clone());
            return Some(());
        } else if form == Form::Delete && self.stopped.stopped().any(|stopped| *stopped == id) {
            return None;
        }
        // Plain JSON has no space for the mark of a stop.
        if matches!(form, Form::PublishOfSaved | Form::PutOfSaved) && served.format() == Format::Json {
            return None;
        }
        // Only a stub makes the flag known to one of the two.
        if !matches!(form, Form::Publish | Form::Rollback | Form::FlagRollback) {
            self.alone
                .served()
                .get(&id)
                .map(|_| ())
                .or((form == Form::Put && served.get(&id).is_some()).then_some(()))?;
        }
        let write = |environment: &mut Environment| match form {
            Form::Publish => environment.publish(other),
            Form::PublishOfSaved => environment.publish(&environment.served().clone()),
            Form::PutOfSaved => {
                let served = environment.served();
                environment.change(&id, Change::Put(served.text(served.get(&id)?).into()))
            }
            Form::Rollback => environment.roll_back(version),
            Form::FlagRollback => environment.change(&id, Change::AsIn(environment.authored(version))),
            _ => {
                let change = change(form, &id, environment, [&served, other], &mut Rng::with_seed(seed))?;
                environment.change(&id, change)
            }
        };
        write(&mut self.alone)?;
        write(&mut self.stopped)?;
        // The first two exceptions of I26.
        let alone = self.alone.served();
        let has_switch = |id: &Id| alone.get(id).is_none_or(|flag| flag.enabled.is_some());
        (!text(alone).contains(STOP_RECORD) && self.stopped.stopped().all(has_switch)).then_some(())
    }

    fn check_between(&self) -> Result<(), &'static str> {
        let (served, alone) = (self.stopped.served(), self.alone.served());
        for (_, pin) in &self.stopped.pins {
            let gives = SafeValue::of(served, &pin.id).map(|value| value.digest());
            let has_no_flag = is_nested(&pin.id) && alone.get(&pin.id).is_none();
            if !has_no_flag && gives != pin.stop.as_ref().map(|stop| stop.value) {
                return Err("a stop does not hold");
            }
        }
        let is_stopped =
            |id: &Id| self.stopped.stopped().any(|it| it == id || served.owner(it).as_ref() == Some(id));
        if !changed_ids(served, alone).iter().all(|changed| is_stopped(&changed.id)) {
            return Err("another object differs");
        }
        if self.stopped.stopped().all(is_nested) {
            let [served, alone] =
                [served, alone].map(|it| text(it).replace("true", "\x01").replace("false", "\0"));
            let differing: Vec<_> = served.bytes().zip(alone.bytes()).filter(|(a, b)| a != b).collect();
            if served.len() != alone.len()
                || differing.len() > self.stopped.pins.len()
                || differing.iter().any(|(a, b)| a | b != 1)
            {
                return Err("a stop changes more than one boolean");
            }
        }
        Ok(())
    }

    fn check_abort(&self) -> Result<(), &'static str> {
        let mut aborted = self.stopped.clone();
        aborted.abort().ok_or("an abort is refused")?;
        aborted.stopped().eq(self.stopped.stopped()).then_some(()).ok_or("an abort ends an earlier stop")
    }

    fn check_resume(&mut self) -> Result<(), String> {
        for id in self.stopped.stopped().cloned().collect::<Vec<_>>() {
            self.stopped.resume(&id).ok_or("a resume is refused")?;
        }
        let (resumed, alone) = (self.stopped.served(), self.alone.served());
        let value = |document: &Index| serde_json::from_slice::<Value>(document.document()).unwrap();
        if text(resumed) == text(alone)
            || value(resumed) == value(alone) && changed_ids(resumed, alone).is_empty()
        {
            return Ok(());
        }
        Err(format!("a resume gives {}", line(resumed)))
    }
}

fn is_nested(id: &Id) -> bool {
    id.starts_with("entry/") && id.contains('.')
}

/// The change that an operator makes in this environment. `served` has the stops.
fn change(
    form: Form,
    id: &Id,
    environment: &Environment,
    [served, other]: [&Index; 2],
    random: &mut Rng,
) -> Option<Change> {
    let own = &environment.authored(environment.version());
    let of_type = served.get(id)?.of_type;
    let of_its_type: Vec<_> = other.objects().iter().filter(|it| it.of_type == of_type).collect();
    let donor = other.get(id).or(random.choice(of_its_type)).map(|object| other.text(object))?;
    let mut member = |text: &str| {
        let (key, value) = random.choice(Node::of(text).members())?;
        Some((key.into_owned(), value.text().to_owned()))
    };
    let merge =
        |(key, value): (String, String)| Change::Merge(format!("{{{}:{value}}}", quoted(&key)).into());
    let reword = |content| Change::Reword(Rewording { content, active: None });
    Some(match form {
        Form::Put => Change::Put(donor.into()),
        Form::Text => reword(Content::Text(donor.into())),
        Form::Merge => merge(member(&donor)?),
        Form::MergeOfServed => merge(member(&served.text(served.get(id)?))?),
        Form::GetAndSet => {
            let (key, value) = member(&donor)?;
            let text = own.text(own.get(id)?);
            Change::Put(Layout::default().set(Node::of(&text), None, &[(key.into(), Some(value))]).into())
        }
        Form::Rules => {
            let mut flag = rules::read(own, id)?;
            flag.targets = vec!["web".to_owned()];
            flag.rules.truncate(random.usize(..3));
            flag.rules.iter_mut().for_each(|rule| rule.share = 25.0);
            reword(Content::Rules(Box::new(flag)))
        }
        Form::Copy => {
            let (ids, audience) = (std::slice::from_ref(id), rules::Audience::OfDestination);
            let copied = rules::copy(other, own, ids, &Default::default(), audience).ok()?;
            reword(Content::Text(copied.changes.into_iter().next()?.1))
        }
        Form::Disable => Change::Switch(false),
        Form::Delete => Change::Delete,
        Form::Stop | Form::Publish | Form::Rollback | Form::FlagRollback => return None,
        Form::PublishOfSaved | Form::PutOfSaved => return None,
    })
}
