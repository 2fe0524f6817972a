//! Streams the live events of a project.

use meridian_proto::admin::{EventPosition, TailEventsRequest, TailEventsResponse};

use crate::read::ReadMode;
use crate::retry_policy::{AttemptError, classify};
use crate::stubs::{Messages, Stubs};
use crate::{Client, Error};

/// The recent and future events of a project, from all nodes.
///
/// A broken stream resumes at its last position, without duplicates. Events that the nodes have dropped in
/// the meantime count as skipped.
pub struct LiveEvents {
    client: Client,
    project: String,
    after: Vec<EventPosition>,
    stream: Option<Messages<TailEventsResponse>>,
}

impl Client {
    /// Streams the events of a project. See [`LiveEvents`].
    pub fn live_events(&self, project: impl Into<String>) -> LiveEvents {
        LiveEvents { client: self.clone(), project: project.into(), after: Vec::new(), stream: None }
    }
}

impl LiveEvents {
    /// Returns the events since the last call. The first call returns at once. After a
    /// [retryable](Error::is_retryable) error, pause and call again.
    pub async fn next(&mut self) -> Result<TailEventsResponse, Error> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => self.stream.insert(open(&self.client, &self.project, &self.after).await?),
        };
        let end = match stream.next().await {
            Ok(Some(message)) => {
                self.after.clone_from(&message.next);
                return Ok(message);
            }
            Ok(None) => Error::Unavailable { message: "the stream ended".to_owned() },
            Err(status) => match classify(&status) {
                // The next call replaces a token that has expired.
                denied if self.client.caller.credential.may_mend(&denied) => {
                    Error::Unavailable { message: denied.why() }
                }
                AttemptError::Final(error) => error,
                passing => Error::Unavailable { message: passing.why() },
            },
        };
        self.stream = None;
        Err(end)
    }
}

async fn open(
    client: &Client,
    project: &str,
    after: &[EventPosition],
) -> Result<Messages<TailEventsResponse>, Error> {
    let message = TailEventsRequest { project: project.to_owned(), after: after.to_vec() };
    let send = |stubs: Stubs, request| async move {
        let connection = stubs.connection.channel.clone();
        let response = stubs.admin().tail_events(request).await?;
        Ok(response.map(|stream| Messages::new(stream, connection)))
    };
    client.caller.read_current(ReadMode::Plain, message, send).await
}
