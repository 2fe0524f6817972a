//! Follows the borders of HTTP/2's frames in one direction, and finds the pings. It takes any bytes, because h2 judges them.

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
pub(crate) const PING_BYTES: usize = HEAD_BYTES + size_of::<Payload>();

/// The default limit, at which a sender cuts a longer message.
const FULL_FRAME_BYTES: usize = 16 << 10;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

pub(crate) type Payload = [u8; 8];

pub(crate) const RECEIPT: Payload = *b"received";
pub(crate) const RECEIPT_FRAME: &[u8; PING_BYTES] = b"\0\0\x08\x06\0\0\0\0\0received";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ping {
    Question(Payload),
    Answer(Payload),
}

#[derive(Debug, Default)]
pub(crate) struct Frames {
    /// A frame's head, and for a ping its payload too.
    head: [u8; PING_BYTES],
    head_bytes: usize,
    /// What remains of the present payload.
    rest_bytes: usize,
    /// False before the first frame, which must be the settings, and within a block of headers.
    allows_ping: bool,
    is_message_cut: bool,
}

impl Frames {
    /// A client sends a preface before its frames.
    pub(crate) fn of_client() -> Self {
        Self { rest_bytes: PREFACE_BYTES, ..Self::default() }
    }

    /// Consumes bytes up to the end of the next ping, or all of them.
    pub(crate) fn next_ping(&mut self, bytes: &mut &[u8]) -> Option<Ping> {
        loop {
            let skipped = self.rest_bytes.min(bytes.len());
            self.rest_bytes -= skipped;
            *bytes = &bytes[skipped..];
            self.fill_head(bytes, HEAD_BYTES)?;
            let [high, middle, low, kind, flags, ..] = self.head;
            let length = u32::from_be_bytes([0, high, middle, low]) as usize;
            self.allows_ping = !matches!(kind, HEADERS | CONTINUATION) || flags & END_HEADERS != 0;
            self.is_message_cut = kind == DATA && length >= FULL_FRAME_BYTES && flags & END_STREAM == 0;
            if kind == PING && length == size_of::<Payload>() {
                self.fill_head(bytes, PING_BYTES)?;
                self.head_bytes = 0;
                let payload = *self.head.last_chunk().expect("a ping ends with its payload");
                return Some(if flags & ACK == 0 { Ping::Question(payload) } else { Ping::Answer(payload) });
            }
            self.head_bytes = 0;
            self.rest_bytes = length;
        }
    }

    /// Returns `None` if the bytes end first.
    fn fill_head(&mut self, bytes: &mut &[u8], wanted: usize) -> Option<()> {
        let (taken, rest) = bytes.split_at(wanted.saturating_sub(self.head_bytes).min(bytes.len()));
        self.head[self.head_bytes..][..taken.len()].copy_from_slice(taken);
        self.head_bytes += taken.len();
        *bytes = rest;
        (self.head_bytes >= wanted).then_some(())
    }

    /// How many of the last bytes may be the beginning of a ping.
    pub(crate) fn undecided_bytes(&self) -> usize {
        self.head_bytes
    }

    pub(crate) fn may_insert_ping(&self) -> bool {
        self.is_at_border() && self.allows_ping
    }

    /// Whether the sender has begun something whose rest is on its way.
    pub(crate) fn is_unfinished(&self) -> bool {
        !self.is_at_border() || self.is_message_cut
    }

    fn is_at_border(&self) -> bool {
        self.head_bytes == 0 && self.rest_bytes == 0
    }
}
