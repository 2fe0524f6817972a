//! Draws the steps of two operators, a pipeline and a mirror. Each operator has a file that goes stale, and both share a repository.

use meridian_chaos::random::Random;

use super::model::Model;
use super::words::{
    Cause, Field, IDS, LIST, MIRROR, Mirror, OBJECTS, Options, PIPELINE, PRICE, Pace, STAGES, SWITCH, Values,
    What, Write, differences,
};

pub(super) const OPERATORS: [&str; 2] = ["alice", "bruno"];

const UPSELL: Field = Field { object: OBJECTS[2], name: SWITCH };

#[derive(Debug)]
pub(super) enum Step {
    Write(Write),
    /// Plans a document of the source first, and aborts the rollout that it reverts.
    Apply(Write),
    /// The second write begins a moment after the first.
    Race {
        writes: Box<[Write; 2]>,
        gap_ms: u64,
    },
    /// The leader changes while the write is under way, so that the client may repeat it.
    LoseLeader {
        write: Write,
        gap_ms: u64,
        is_crash: bool,
    },
    /// Sends an earlier write again, under its request id.
    Repeat {
        back: usize,
    },
    Advance {
        stages: usize,
    },
    /// A client rejects the version that is being rolled out.
    Reject,
    ResumeQueue,
    RemovePins(&'static str),
    SetMirror(Mirror),
    Backup,
    Restore,
}

pub(super) struct Operators {
    random: Random,
    files: [File; 2],
    /// The documents of the repository, oldest first.
    commits: Vec<Values>,
    committed_list: Values,
    /// The steps before the first apply, because an environment without a source has rules of its own.
    steps_without_source: u64,
    /// Each new price is used once, so that a value only returns from an old document.
    last_price: u64,
    /// The document of the mirror's source, in the runs that have one.
    vendor: Option<Values>,
}

#[derive(Clone)]
struct File {
    document: Values,
    /// The version that the operator last read.
    based_on: u64,
}

impl Operators {
    pub(super) fn new(seed: u64, steps: u64) -> Self {
        let mut random = Random(seed);
        let fields = |object| [SWITCH, PRICE].map(|name| (Field { object, name }, 1));
        let document: Values = OBJECTS[..2].iter().copied().flat_map(fields).collect();
        let file = File { document: document.clone(), based_on: 1 };
        Self {
            steps_without_source: random.within(0..steps),
            random,
            files: [file.clone(), file],
            vendor: (seed % 5 < 2).then(|| document.clone()),
            commits: vec![document],
            committed_list: Values::new(),
            last_price: 1,
        }
    }

    pub(super) fn first_write(&self) -> Write {
        Write::new(OPERATORS[0], What::Document(self.commits[0].clone()))
    }

    pub(super) fn next(&mut self, model: &Model) -> Step {
        self.steps_without_source = self.steps_without_source.saturating_sub(1);
        let (one, other) = if self.random.one_in(2) { (0, 1) } else { (1, 0) };
        let is_running = model.stage.is_some();
        let gap_ms = self.random.within(0..10);
        if self.vendor.is_some() && self.random.one_in(3) {
            return self.mirror(one, model, gap_ms);
        }
        match self.random.below(100) {
            0..15 if is_running => {
                let is_awaited = model.queue.iter().any(|queued| !queued.is_paused);
                Step::Advance { stages: if is_awaited { STAGES } else { 1 + self.random.below(STAGES) } }
            }
            15..17 if is_running => Step::Reject,
            17..27 if is_running => Step::Write(self.set(one, model, Pace::Queue)),
            0..10 if model.queue.iter().any(|queued| queued.is_paused) => Step::ResumeQueue,
            27..40 if self.steps_without_source == 0 => Step::Apply(self.apply(one, model)),
            40..48 => {
                let publish = Write { pace: Pace::Now, ..self.publish(other, model) };
                let mut writes = Box::new([self.kill(one, model), publish]);
                writes.rotate_left(usize::from(self.random.one_in(4)));
                Step::Race { writes, gap_ms }
            }
            48..54 => {
                Step::Race { writes: Box::new([self.write(one, model), self.write(other, model)]), gap_ms }
            }
            54..57 => {
                Step::LoseLeader { write: self.write(one, model), gap_ms, is_crash: self.random.one_in(2) }
            }
            57..60 => Step::Repeat { back: self.random.below(6) },
            62..64 if !model.pins.is_empty() => Step::RemovePins(self.pinned(model)),
            64..66 => Step::Backup,
            66 => Step::Restore,
            67..77 if is_running => Step::Write(self.old_checkout(one, model)),
            _ => Step::Write(self.write(one, model)),
        }
    }

    fn mirror(&mut self, operator: usize, model: &Model, gap_ms: u64) -> Step {
        match (model.mirror, self.random.below(20)) {
            (Mirror::Absent, _) | (Mirror::Paused, 0..8) => Step::SetMirror(Mirror::Following),
            (Mirror::Following, 0) => {
                Step::SetMirror(self.pick(&[Mirror::Paused, Mirror::Paused, Mirror::Absent]))
            }
            (_, 1..3) => {
                let write = self.apply_list(operator, model);
                Step::Write(Write { by: MIRROR, options: Options::default(), ..write })
            }
            (_, 3..8) => {
                let mut writes = Box::new([self.look(model), self.write(operator, model)]);
                writes.rotate_left(self.random.below(2));
                Step::Race { writes, gap_ms }
            }
            _ => Step::Write(self.look(model)),
        }
    }

    fn look(&mut self, model: &Model) -> Write {
        let mut document = self.vendor.take().unwrap_or_default();
        match self.random.below(8) {
            0 => document = model.newest(),
            1..3 => {
                let switch = Field { object: self.pick(&OBJECTS), name: SWITCH };
                document.entry(switch).and_modify(|on| *on = 1 - *on);
            }
            3..6 => document = self.edit(document),
            _ => {}
        }
        self.vendor = Some(document.clone());
        let options =
            Options { expect_version: Some(model.version()), keep_pins: true, ..Options::default() };
        Write { is_source: true, options, ..Write::new(MIRROR, What::Document(document)) }
    }

    fn write(&mut self, operator: usize, model: &Model) -> Write {
        let by = OPERATORS[operator];
        match self.random.below(20) {
            0..3 => self.kill(operator, model),
            3..7 => {
                let is_now = model.stage.is_some() != self.random.one_in(4);
                self.set(operator, model, if is_now { Pace::Now } else { Pace::Usual })
            }
            7..10 => self.rollback(operator, model),
            10 if model.stage.is_some() => Write::new(by, What::Abort),
            11 => {
                let id = Field { object: LIST, name: self.pick(&IDS) };
                Write::new(
                    by,
                    if model.list.contains_key(&id) { What::RemoveId(id) } else { What::AddId(id) },
                )
            }
            12 if self.steps_without_source == 0 => self.apply_list(operator, model),
            _ => self.publish(operator, model),
        }
    }

    fn kill(&mut self, operator: usize, model: &Model) -> Write {
        let switches = model.newest().into_keys().chain(model.settled.keys().copied());
        let switches: Vec<_> = switches.filter(|field| field.name == SWITCH).collect();
        Write { pace: Pace::Now, ..Write::new(OPERATORS[operator], What::Set(self.pick(&switches), 0)) }
    }

    fn set(&mut self, operator: usize, model: &Model, pace: Pace) -> Write {
        let newest = model.newest();
        let field = self.pick(&newest.keys().copied().collect::<Vec<_>>());
        let value = if field.name == SWITCH { 1 - newest[&field] } else { self.new_price() };
        Write { pace, ..Write::new(OPERATORS[operator], What::Set(field, value)) }
    }

    fn publish(&mut self, operator: usize, model: &Model) -> Write {
        if self.random.one_in(2) {
            self.files[operator] = File { document: model.newest(), based_on: model.version() };
        }
        let File { document, based_on } = self.files[operator].clone();
        let document = self.edit(document);
        self.files[operator].document = document.clone();
        let mut options = self.options(model);
        if self.random.one_in(6) {
            options.based_on = if self.random.one_in(2) { based_on } else { model.version() };
            options.expect_version = Some(options.based_on);
        }
        Write { pace: self.pace(model), options, ..Write::new(OPERATORS[operator], What::Document(document)) }
    }

    /// Sends the document from before a pin to all regions. A pin on an object that the running rollout changes comes
    /// first, because the node then has two values to keep.
    fn old_checkout(&mut self, operator: usize, model: &Model) -> Write {
        let changed = differences(&model.settled, &model.newest());
        let is_changed = |object| changed.iter().any(|field| field.object == object);
        let pin = model
            .pins
            .iter()
            .max_by_key(|(object, cause, _)| (is_changed(*object), *cause == Cause::TakenBack));
        let before = pin.and_then(|(.., version)| model.history.range(..version).next_back());
        let Some((_, document)) = before else { return self.publish(operator, model) };
        let is_source = self.steps_without_source == 0;
        Write {
            is_source,
            pace: Pace::Now,
            options: Options {
                keep_pins: true,
                expect_version: is_source.then(|| model.version()),
                ..Options::default()
            },
            ..Write::new(OPERATORS[operator], What::Document(document.clone()))
        }
    }

    fn apply(&mut self, operator: usize, model: &Model) -> Write {
        let last = self.commits.len() - 1;
        let commit = match self.random.below(6) {
            0 => self.commits[last.saturating_sub(1)].clone(),
            1..3 => self.edit(model.newest()),
            _ => self.edit(self.commits[last].clone()),
        };
        self.commits.push(commit.clone());
        Write {
            is_source: true,
            pace: self.pace(model),
            options: Options { expect_version: Some(model.version()), ..self.options(model) },
            ..Write::new(OPERATORS[operator], What::Document(commit))
        }
    }

    fn apply_list(&mut self, operator: usize, model: &Model) -> Write {
        if self.random.one_in(4) {
            self.committed_list = model.list.clone();
        }
        let id = Field { object: LIST, name: self.pick(&IDS) };
        if self.random.one_in(2) && self.committed_list.remove(&id).is_none() {
            self.committed_list.insert(id, 1);
        }
        let what = What::List { ids: self.committed_list.clone(), expected: model.list.clone() };
        let options = Options { over: self.random.one_in(5).then_some(LIST), ..Options::default() };
        Write { is_source: true, options, ..Write::new(OPERATORS[operator], what) }
    }

    fn rollback(&mut self, operator: usize, model: &Model) -> Write {
        let recent: Vec<u64> = model.history.keys().rev().take(6).copied().collect();
        let to = (!self.random.one_in(3)).then(|| self.pick(&recent));
        if to.is_some() && self.random.one_in(3) {
            return Write::new(PIPELINE, What::Rollback(to));
        }
        Write { options: self.options(model), ..Write::new(OPERATORS[operator], What::Rollback(to)) }
    }

    fn edit(&mut self, mut document: Values) -> Values {
        let object = self.pick(&OBJECTS[..2]);
        match self.random.below(10) {
            0..2 => None,
            2 if document.contains_key(&UPSELL) => document.remove(&UPSELL),
            2 => document.insert(UPSELL, 1),
            3..5 => document.insert(Field { object, name: SWITCH }, u64::from(!self.random.one_in(4))),
            _ => document.insert(Field { object, name: PRICE }, self.new_price()),
        };
        document
    }

    fn pace(&mut self, model: &Model) -> Pace {
        match model.stage {
            Some(_) => self.pick(&[Pace::Usual, Pace::Now, Pace::Now, Pace::Replace]),
            None => self.pick(&[Pace::Usual, Pace::Usual, Pace::Now]),
        }
    }

    fn options(&mut self, model: &Model) -> Options {
        Options {
            over: self.random.one_in(6).then(|| self.pinned(model)).filter(|object| *object != LIST),
            again: self.random.one_in(8),
            keep_pins: self.random.one_in(3),
            ..Options::default()
        }
    }

    /// A pinned object, or any if none is pinned.
    fn pinned(&mut self, model: &Model) -> &'static str {
        let pinned: Vec<_> = model.pins.iter().map(|(object, ..)| *object).collect();
        self.pick(if pinned.is_empty() { &OBJECTS } else { &pinned })
    }

    fn new_price(&mut self) -> u64 {
        self.last_price += 1;
        self.last_price
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }
}
