//! A take-back or a change by hand holds against the old file, wherever a stop of its flag begins and ends.

use std::sync::Arc;

use fastrand::Rng;
use meridian_model::Format;
use meridian_model::facts::Origin;

use super::documents::{VALUES, document};
use super::environment::Environment;
use super::law::text;
use crate::edits::Change;
use crate::formats;
use crate::objects::changed_ids;

/// Replacements in a document that change no switch.
const EDITS: [[&str; 2]; 9] = [
    [r#""passPercentage":5"#, r#""passPercentage":7"#],
    [r#""defaultValue":false"#, r#""defaultValue":true"#],
    [r#""mb":0"#, r#""mb":25"#],
    [r#"["off",50]"#, r#"["off",60]"#],
    [r#"{"if":[{"var":"x"},"on"]}"#, r#"{"fractional":[["on",1],["off",9]]}"#],
    [r#""rollout":"5""#, r#""rollout":"7""#],
    [r#""segments":[1]"#, r#""constraints":[],"parameters":{}"#],
    [r#""c":1"#, r#""c":2"#],
    [r#""tier":"x""#, r#""tier":"z""#],
];

#[test]
fn stop_hides_no_pin_from_an_old_file() {
    let sequences = std::env::var("MERIDIAN_TEST_SEQUENCES").map_or(200, |number| number.parse().unwrap());
    let seed = std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap());
    generated(seed, sequences).unwrap_or_else(|breach| panic!("CI_SEED={seed}: {breach}"));
}

fn generated(seed: u64, sequences: usize) -> Result<(), String> {
    let mut random = Rng::with_seed(seed);
    std::iter::repeat_with(|| sequence(&mut random)).flatten().take(sequences).collect()
}

/// `None` if the drawn writes have no meaning in the drawn document.
fn sequence(random: &mut Rng) -> Option<Result<(), String>> {
    let format = random.choice(Format::ALL)?;
    // An author's rule with the form of a stop counts as a switch.
    let first = document(format, random).replace(r#""if":[true"#, r#""if":[false"#);
    let [from, to] =
        random.choice(EDITS.into_iter().filter(|[from, _]| first.contains(*from)).collect::<Vec<_>>())?;
    let mut texts = [first.replacen(from, to, 1), first];
    random.shuffle(&mut texts);
    let [good, bad] = texts.map(|text| Arc::new(formats::index(format, text.into()).unwrap()));
    let id = changed_ids(&good, &bad).pop()?.id;
    let object = good.get(&id)?;
    let flag = &random.choice(good.nested_in(&id).chain([object]).collect::<Vec<_>>())?.id;
    let value = random.choice(VALUES);
    let stop = |environment: &mut Environment| {
        environment.stop(flag, value).or_else(|| environment.stop(flag, None))
    };
    let stops_first = random.bool();
    let rolls_back = random.bool();
    let resumes = random.bool();
    let origin = if random.bool() { Origin::Publish } else { Origin::Apply };

    let mut environment = Environment { makes_pins: true, ..Environment::new(&good) };
    environment.publish(&bad)?;
    if stops_first {
        stop(&mut environment)?;
    }
    if rolls_back {
        environment.roll_back(1)?;
    } else {
        environment.change(&id, Change::Put(good.text(object).into()))?;
    }
    if !stops_first {
        stop(&mut environment)?;
    }
    if resumes {
        environment.resume(flag)?;
    }
    let mut applied = environment.clone();
    let merges = origin == Origin::Apply && !rolls_back;
    let breach = if applied.replace(origin, bad.clone(), 0).is_some() != merges {
        "the old file is judged wrongly"
    } else if !changed_ids(environment.served(), applied.served()).is_empty() {
        "the old file undoes the edit"
    } else if environment.clone().replace(origin, good.clone(), 0).is_none() {
        "the corrected file is refused"
    } else {
        return Some(Ok(()));
    };
    let releases: Vec<_> = environment.releases.iter().map(|release| text(release)).collect();
    Some(Err(format!("{breach} as {origin:?}, with a stop of {flag}, after\n{}", releases.join("\n\n"))))
}
