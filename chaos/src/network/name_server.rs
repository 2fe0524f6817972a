//! The name server of a run. All its processes ask it through the C library, as they would in production.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::isolation;

/// Stays below the 5 s after which the C library asks again.
pub(crate) const SLOW_ANSWER: Duration = Duration::from_secs(3);

/// Further queries get no answer, as from an overloaded server.
const MAX_DELAYED_ANSWERS: usize = 1_024;

// RFC 1035, sections 2.3.4, 3.2 and 4.1.
const PORT: u16 = 53;
const MAX_MESSAGE_BYTES: usize = 512;
const HEADER_BYTES: usize = 12;
const ADDRESS_ON_INTERNET: [u8; 4] = [0, 1, 0, 1];
const POINTER_TO_QUESTION: [u8; 2] = [0xc0, 12];
const RESPONSE_WITH_RECURSION: [u8; 2] = [0x81, 0x80];
const SERVER_FAILURE: u8 = 2;
const NO_SUCH_NAME: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Sound,
    Slow,
    Failing,
}

/// Dropping this stops the server.
pub(crate) struct NameServer {
    mode: Arc<Mutex<Mode>>,
    _task: JoinSet<()>,
}

type Records = BTreeMap<String, Ipv4Addr>;

impl NameServer {
    /// Listens at an address of this process, and becomes the only name server of the run.
    pub(crate) fn start(address: Ipv4Addr, records: Records, files: &Path) -> anyhow::Result<Self> {
        let socket = std::net::UdpSocket::bind((address, PORT)).context("cannot start the name server")?;
        socket.set_nonblocking(true)?;
        isolation::replace_file("/etc/resolv.conf", &format!("nameserver {address}\n"), files)?;
        // Another source of names, such as systemd's resolver, would answer from outside the run.
        isolation::replace_file("/etc/nsswitch.conf", "hosts: files dns\n", files)?;
        let mode = Arc::new(Mutex::new(Mode::Sound));
        let mut task = JoinSet::new();
        task.spawn(serve(Arc::new(UdpSocket::from_std(socket)?), records, mode.clone()));
        Ok(Self { mode, _task: task })
    }

    pub(crate) fn set(&self, mode: Mode) {
        *self.mode.lock() = mode;
    }
}

async fn serve(socket: Arc<UdpSocket>, records: Records, mode: Arc<Mutex<Mode>>) {
    let mut answers = JoinSet::new();
    let mut query = [0; MAX_MESSAGE_BYTES];
    while let Ok((bytes, client)) = socket.recv_from(&mut query).await {
        while answers.try_join_next().is_some() {}
        let mode = *mode.lock();
        let Some(answer) = answer(&query[..bytes], &records, mode) else { continue };
        if answers.len() < MAX_DELAYED_ANSWERS {
            let socket = socket.clone();
            answers.spawn(async move {
                if mode == Mode::Slow {
                    sleep(SLOW_ANSWER).await;
                }
                // A failed send is a lost packet.
                let _ = socket.send_to(&answer, client).await;
            });
        }
    }
}

/// Returns `None` for a malformed query. A known name has no record but its IPv4 address.
fn answer(query: &[u8], records: &Records, mode: Mode) -> Option<Vec<u8>> {
    let mut labels = Vec::new();
    let mut at = HEADER_BYTES;
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
        at += 1 + length;
    }
    let question = query.get(HEADER_BYTES..at + 1 + ADDRESS_ON_INTERNET.len())?;
    let name = labels.join(".");
    let known = records.iter().find(|(known, _)| known.eq_ignore_ascii_case(&name));
    let (code, address) = match known {
        _ if mode == Mode::Failing => (SERVER_FAILURE, None),
        None => (NO_SUCH_NAME, None),
        Some((_, address)) => (0, question.ends_with(&ADDRESS_ON_INTERNET).then_some(address)),
    };
    let mut answer = query[..2].to_vec();
    answer.extend([RESPONSE_WITH_RECURSION[0], RESPONSE_WITH_RECURSION[1] | code]);
    // The numbers of questions, answers, authorities and further records.
    answer.extend([0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0]);
    answer.extend(question);
    if let Some(address) = address {
        answer.extend(POINTER_TO_QUESTION);
        answer.extend(ADDRESS_ON_INTERNET);
        // A time to live of 0, and the length of the address.
        answer.extend([0, 0, 0, 0, 0, 4]);
        answer.extend(address.octets());
    }
    Some(answer)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn answer_has_the_address_of_a_known_name_only() {
        let records = Records::from([("a.test".to_owned(), Ipv4Addr::new(10, 77, 0, 2))]);
        let query = |first: u8, kind: u8| {
            [&[7, 9, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, first, 4][..], b"test", &[0, 0, kind, 0, 1]].concat()
        };
        for (query, mode, code, count) in [
            (query(b'A', 1), Mode::Sound, 0, 1),
            (query(b'a', 28), Mode::Sound, 0, 0),
            (query(b'b', 1), Mode::Sound, NO_SUCH_NAME, 0),
            (query(b'a', 1), Mode::Failing, SERVER_FAILURE, 0),
        ] {
            let answer = answer(&query, &records, mode).unwrap();
            assert_eq!((&answer[..2], answer[3] & 0xf, answer[7]), (&query[..2], code, count));
            assert_eq!(answer.ends_with(&[10, 77, 0, 2]), count == 1);
        }
        let whole = query(b'a', 1);
        assert!((0..whole.len()).all(|bytes| answer(&whole[..bytes], &records, Mode::Sound).is_none()));
    }
}
