//! Where the objects and arrays of a document end. With this table, reading the members of an object takes only the
//! object's own keys and scalars, and jumps over all that is nested in it.

use super::Node;

/// A document that is known to be JSON, with its objects and arrays in the order in which they open.
pub(crate) struct Parsed<'a> {
    text: &'a str,
    containers: Vec<Container>,
}

/// An object or an array. A document has under 4 GB, so both numbers fit.
#[derive(Clone, Copy, Default)]
pub(super) struct Container {
    bytes: u32,
    /// Its number of rows in the table: its own, and those of all containers inside of it.
    rows: u32,
}

impl<'a> Parsed<'a> {
    pub(crate) fn new(json: &'a str) -> Self {
        let text = json.trim_ascii();
        let mut containers = Vec::new();
        // The row and the start of each container that has not ended yet.
        let mut open = Vec::new();
        let mut at = 0;
        while let Some(byte) = text.as_bytes().get(at) {
            match byte {
                b'"' => at += string_bytes(&text.as_bytes()[at..]) - 1,
                b'{' | b'[' => {
                    open.push((containers.len(), at));
                    containers.push(Container::default());
                }
                b'}' | b']' => {
                    let (row, start) = open.pop().expect("the brackets of JSON are balanced");
                    containers[row] =
                        Container { bytes: (at + 1 - start) as u32, rows: (containers.len() - row) as u32 };
                }
                _ => {}
            }
            at += 1;
        }
        Self { text, containers }
    }

    pub(crate) fn root(&self) -> Node<'_> {
        Node { text: self.text, table: &self.containers }
    }
}

/// The items of an array that has a table, or the keys and values of such an object in turn.
pub(super) fn children(container: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    let is_separator = |byte: u8| matches!(byte, b',' | b':') || byte.is_ascii_whitespace();
    let mut rest = &container.text[1..container.text.len() - 1];
    let mut table = &container.table[1..];
    std::iter::from_fn(move || {
        rest = &rest[rest.bytes().position(|byte| !is_separator(byte))?..];
        let (bytes, rows) = match rest.as_bytes()[0] {
            b'{' | b'[' => (table[0].bytes as usize, table[0].rows as usize),
            b'"' => (string_bytes(rest.as_bytes()), 0),
            _ => (rest.bytes().position(is_separator).unwrap_or(rest.len()), 0),
        };
        let child = Node { text: &rest[..bytes], table: &table[..rows] };
        (rest, table) = (&rest[bytes..], &table[rows..]);
        Some(child)
    })
}

/// The length of the string that `json` begins with, including its quotes.
pub fn string_bytes(json: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}
