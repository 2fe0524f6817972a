//! What a client-side SDK says of a user.

use std::fmt::Write as _;

use meridian_evaluation::{Context, flagd, read_context, unleash};
use serde_json::Value;

/// The reader of all three protocols changes no sound JSON, and takes every text that JavaScript can hold.
pub fn read(input: &[u8]) {
    if let Some(context) = read_context::<Context>(input) {
        drop(flagd::User::new(context.clone(), 0));
        drop(unleash::User::new(context));
    }
    crate::wire::statsig_user(&[b"\0", input].concat());

    // The input as a text, and the input as JSON, are the neighbours of a text that has any units of UTF-16.
    let mut units: Vec<_> = input.chunks_exact(2).map(|it| u16::from_be_bytes([it[0], it[1]])).collect();
    units.push(0xd83d);
    let mut escaped = String::new();
    for unit in &units {
        write!(escaped, r"\u{unit:04x}").expect("writing to memory does not fail");
    }
    let text = String::from_utf8_lossy(input);
    for neighbour in [&*Value::from(&*text).to_string(), &*text] {
        let Ok(mut expected) = serde_json::from_str::<Vec<Value>>(&format!("[0,{neighbour}]")) else {
            continue;
        };
        expected[0] = String::from_utf16_lossy(&units).into();
        assert_eq!(read_context(format!(r#"["{escaped}",{neighbour}]"#).as_bytes()), Some(expected));
    }
}
