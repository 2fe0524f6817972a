//! Deterministic CBOR (RFC 8949, 4.2.1), in which a float without a fraction is an integer.

use datalogic_rs::DataValue;

const UNSIGNED: u8 = 0x00;
const NEGATIVE: u8 = 0x20;
const TEXT: u8 = 0x60;
const ARRAY: u8 = 0x80;
const MAP: u8 = 0xa0;

pub(super) fn encode(value: &DataValue<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    write(value, &mut out);
    out
}

fn write(value: &DataValue<'_>, out: &mut Vec<u8>) {
    match value {
        DataValue::Null => out.push(0xf6),
        DataValue::Bool(is_true) => out.push(0xf4 + u8::from(*is_true)),
        DataValue::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(whole @ 0..), _) => head(UNSIGNED, whole.unsigned_abs(), out),
            (Some(whole), _) => head(NEGATIVE, whole.unsigned_abs() - 1, out),
            (None, large) if (i64::MAX as f64..u64::MAX as f64).contains(&large) => {
                head(UNSIGNED, large as u64, out);
            }
            (None, number) => float(number, out),
        },
        DataValue::String(text) => {
            head(TEXT, text.len() as u64, out);
            out.extend(text.bytes());
        }
        DataValue::Array(items) => {
            head(ARRAY, items.len() as u64, out);
            items.iter().for_each(|item| write(item, out));
        }
        DataValue::Object(members) => {
            head(MAP, members.len() as u64, out);
            let mut members = Vec::from_iter(*members);
            members.sort_by_key(|(name, _)| (name.len(), *name));
            for (name, value) in members {
                write(&DataValue::String(name), out);
                write(value, out);
            }
        }
    }
}

fn head(major_type: u8, argument: u64, out: &mut Vec<u8>) {
    let (marker, bytes) = match argument {
        0..24 => (argument as u8, 0),
        24..0x100 => (24, 1),
        0x100..0x1_0000 => (25, 2),
        0x1_0000..0x1_0000_0000 => (26, 4),
        _ => (27, 8),
    };
    out.push(major_type | marker);
    out.extend(&argument.to_be_bytes()[8 - bytes..]);
}

/// In the fewest bytes that keep its value.
fn float(number: f64, out: &mut Vec<u8>) {
    let single = number as f32;
    // A half has 10 bits of fraction, and its exponent is from -14 to 15.
    let exponent = ((single.to_bits() >> 23 & 0xff) as i32 - 127).max(-14);
    let steps = number.abs() * 2_f64.powi(10 - exponent);
    if exponent <= 15 && steps.fract() == 0.0 {
        let half = (u16::from(number < 0.0) << 15) + (((exponent + 14) as u16) << 10) + steps as u16;
        out.push(0xf9);
        out.extend(half.to_be_bytes());
    } else if f64::from(single) == number {
        out.push(0xfa);
        out.extend(single.to_be_bytes());
    } else {
        out.push(0xfb);
        out.extend(number.to_be_bytes());
    }
}
