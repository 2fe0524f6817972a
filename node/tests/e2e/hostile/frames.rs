//! Raw HTTP/2 frames.

pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;

pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let mut frame = vec![length[1], length[2], length[3], kind, flags];
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// The connection preface, with this stream window and the largest connection window.
pub(crate) fn hello(window: u32) -> Vec<u8> {
    const INITIAL_WINDOW_SIZE: u16 = 4;
    const LARGEST_STEP: u32 = (1 << 31) - 1 - 65_535;
    let settings = [&INITIAL_WINDOW_SIZE.to_be_bytes()[..], &window.to_be_bytes()].concat();
    [PREFACE, &frame(SETTINGS, 0, 0, &settings), &frame(WINDOW_UPDATE, 0, 0, &LARGEST_STEP.to_be_bytes())]
        .concat()
}

/// The HEADERS frame of a `GetConfig` call.
pub(crate) fn call(stream: u32, key: &str, flags: u8) -> Vec<u8> {
    post(stream, "/meridian.config.v1.ConfigService/GetConfig", key, flags)
}

/// The HEADERS frame of a POST. The HTTP listener ignores its gRPC headers.
pub(crate) fn post(stream: u32, path: &str, key: &str, flags: u8) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "node"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
        ("authorization", &format!("Bearer {key}")),
    ] {
        block.extend(field(name, value.as_bytes()));
    }
    frame(HEADERS, flags | END_HEADERS, stream, &block)
}

/// An empty gRPC message, which requests the config of the key's environment.
pub(crate) fn message(stream: u32) -> Vec<u8> {
    frame(DATA, END_STREAM, stream, &[0; 5])
}

/// An HPACK literal field without indexing.
pub(crate) fn field(name: &str, value: &[u8]) -> Vec<u8> {
    let mut field = vec![0];
    for text in [name.as_bytes(), value] {
        field.extend(length(text.len()));
        field.extend(text);
    }
    field
}

/// An HPACK integer with a 7-bit prefix.
fn length(mut length: usize) -> Vec<u8> {
    const FULL: usize = 127;
    if length < FULL {
        return vec![length as u8];
    }
    let mut bytes = vec![FULL as u8];
    length -= FULL;
    while length >= 128 {
        bytes.push((length % 128) as u8 | 128);
        length /= 128;
    }
    bytes.push(length as u8);
    bytes
}
