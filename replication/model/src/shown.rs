//! Quotes the text of users in messages.

use std::fmt::{self, Write as _};

/// An id or a value in a message: cut short, with control characters and direction marks escaped.
pub struct Shown<'a>(pub &'a str);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// A gRPC status with several ids must fit into 8 KiB of trailers.
        const MAX_BYTES: usize = 120;
        let shown = &self.0[..self.0.floor_char_boundary(MAX_BYTES)];
        for c in shown.chars() {
            if c.is_ascii_graphic() { f.write_char(c)? } else { write!(f, "{}", c.escape_debug())? }
        }
        f.write_str(if shown.len() < self.0.len() { "…" } else { "" })
    }
}
