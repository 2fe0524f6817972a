//! The request bodies that change flags and try a user. The texts of objects stay unparsed, so that numbers and the
//! order of members stay.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use meridian_flags::findings::rule;
use meridian_flags::formats::change::Accepted;
use meridian_proto::admin::ObjectChange;
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin_v2::edit::Content;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{
    Edit, Objects, Reading, Side, TryUserRequest, WhenBusy, WriteRequest, options,
};
use meridian_proto::documents::Format;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::ramp::Ramp;
use crate::writes::MAX_OBJECT_CHANGES;

/// The revision of the API that merges. An older leader would overwrite a colleague's change instead.
const MERGE_REVISION: u32 = 6;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ChangeBody {
    put: ById<Box<RawValue>>,
    merge: ById<Box<RawValue>>,
    enabled: ById<bool>,
    as_in_version: ById<u64>,
    rules: ById<Box<RawValue>>,
    create: ById<Map<String, Value>>,
    text: ById<Box<RawValue>>,
    adjust: ById<Box<RawValue>>,
    active: ById<bool>,
    stop_with: ById<String>,
    resume: ById<bool>,
    ramp: Option<Ramp>,
    read_in_version: ById<u64>,
    keep: BTreeMap<String, Keep>,
    based_on_version: u64,
    message: String,
    request_id: String,
    now_reason: String,
    queue: bool,
    not_before_ms: u64,
    until_ms: u64,
    accept: Vec<String>,
    reason: String,
    again: bool,
    format: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Keep {
    Mine,
    Theirs,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TrialBody {
    id: String,
    #[serde(default)]
    context: Map<String, Value>,
    #[serde(default)]
    changes: ChangeBody,
}

/// A ramp becomes the change of the request once its flag is read.
pub(super) fn write(bytes: &[u8]) -> serde_json::Result<(WriteRequest, Option<Ramp>)> {
    let mut body: ChangeBody = serde_json::from_slice(bytes)?;
    let objects = body.take_objects()?;
    if body.ramp.is_some() && (objects != Objects::default() || body.not_before_ms > 0 || body.until_ms > 0) {
        return Err(serde_json::Error::custom(
            "`ramp` stands alone, without other changes and without a time",
        ));
    }
    let mut request = WriteRequest::default();
    request.what = Some(What::Objects(objects));
    let readings = body.take_readings()?;
    // Otherwise the comparison suffices, so the console keeps working during an upgrade.
    if readings.iter().any(|reading| reading.version != body.based_on_version) {
        request.needs = MERGE_REVISION;
    }
    request.request_id = body.request_id;
    let options = request.options.insert(Default::default());
    options.readings = readings;
    let is_now = !body.now_reason.is_empty();
    options.pace = is_now.then_some(options::Pace::Now(true));
    options.reason = if is_now { body.now_reason } else { body.reason };
    options.message = body.message;
    options.based_on = body.based_on_version;
    options.again = body.again;
    // This route has always ignored a name that is not a check.
    let given = Accepted(body.accept);
    let accepted = rule::ALL.iter().filter(|rule| given.has(rule)).filter_map(|rule| rule.rsplit('/').next());
    options.accept = accepted.map(str::to_owned).collect();
    if body.queue && !is_now {
        options.set_when_busy(WhenBusy::Queue);
    }
    if body.not_before_ms > 0 || body.until_ms > 0 {
        let timing = options.timing.insert(Default::default());
        (timing.not_before_ms, timing.until_ms) = (body.not_before_ms, body.until_ms);
    }
    Ok((request, body.ramp))
}

pub(super) fn try_user(bytes: &[u8]) -> serde_json::Result<TryUserRequest> {
    let mut body: TrialBody = serde_json::from_slice(bytes)?;
    let mut request = TryUserRequest::default();
    request.changes = Some(body.changes.take_objects()?);
    request.id = body.id;
    request.context = serde_json::to_vec(&body.context)?.into();
    Ok(request)
}

impl ChangeBody {
    fn take_readings(&mut self) -> serde_json::Result<Vec<Reading>> {
        let readings = self.read_in_version.0.drain(..).map(|(id, version)| {
            let mut reading = Reading::default();
            reading.set_keep(match self.keep.remove(&id) {
                None => Side::Unspecified,
                Some(Keep::Mine) => Side::Mine,
                Some(Keep::Theirs) => Side::Theirs,
            });
            (reading.id, reading.version) = (id, version);
            reading
        });
        let readings = readings.collect();
        if self.keep.is_empty() {
            Ok(readings)
        } else {
            Err(serde_json::Error::custom("`keep` names an id that `read_in_version` lacks"))
        }
    }

    fn take_objects(&mut self) -> serde_json::Result<Objects> {
        let mut objects = Objects::default();
        if let Some(name) = self.format.take() {
            Format::from_name(&name)
                .ok_or_else(|| serde_json::Error::custom(format!("{name:?} is not a format")))?;
            objects.format = name;
        }
        let text = |raw: Box<RawValue>| Bytes::copy_from_slice(raw.get().as_bytes());
        let changes = (self.put.take(|raw| Change::Put(text(raw))))
            .chain(self.merge.take(|raw| Change::Merge(text(raw))))
            .chain(self.enabled.take(Change::Enabled))
            .chain(self.as_in_version.take(Change::AsInVersion));
        objects.changes = changes.map(|(id, change)| ObjectChange { id, change: Some(change) }).collect();

        for (name, flag) in &mut self.create.0 {
            flag.insert("name".to_owned(), name.as_str().into());
        }
        let contents = (self.create.take(|flag| Content::Create(Value::from(flag).to_string().into())))
            .chain(self.rules.take(|raw| Content::Rules(text(raw))))
            .chain(self.text.take(|raw| Content::Text(text(raw))))
            .chain(self.adjust.take(|raw| Content::Adjust(text(raw))));
        let mut switches = BTreeMap::new();
        for (id, active) in self.active.0.drain(..) {
            if switches.insert(id, active).is_some() {
                return Err(serde_json::Error::custom("`active` names an id twice"));
            }
        }
        let edit = |id, content, active| {
            let mut edit = Edit::default();
            (edit.id, edit.content, edit.active) = (id, content, active);
            edit
        };
        for (id, content) in contents {
            let active = switches.remove(&id);
            objects.edits.push(edit(id, Some(content), active));
        }
        objects.edits.extend(switches.into_iter().map(|(id, active)| edit(id, None, Some(active))));
        for (id, value) in self.stop_with.0.drain(..) {
            let mut stop = edit(id, None, Some(false));
            stop.value = Some(value);
            objects.edits.push(stop);
        }
        for (id, is_resumed) in self.resume.0.drain(..) {
            let mut resume = edit(id, None, None);
            resume.resume = is_resumed;
            objects.edits.push(resume);
        }
        Ok(objects)
    }
}

/// The members of a JSON object. A map would sort them, and silently drop a repeated id.
#[derive(Default)]
struct ById<T>(Vec<(String, T)>);

impl<T> ById<T> {
    fn take<U>(&mut self, convert: impl Fn(T) -> U) -> impl Iterator<Item = (String, U)> {
        self.0.drain(..).map(move |(id, value)| (id, convert(value)))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ById<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ById<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with a field for each id")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            if self.0.len() == MAX_OBJECT_CHANGES {
                return Err(A::Error::custom(format!(
                    "a request changes at most {MAX_OBJECT_CHANGES} objects"
                )));
            }
            self.0.push(member);
        }
        Ok(self)
    }
}
