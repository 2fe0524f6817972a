//! A response body that holds its share of the byte budget until it is sent.
//!
//! The listener polls again only when the previous bytes fit into the send buffers, so the permit is released
//! on that poll or on drop. The buffered rest is bounded by the reader's window plus one slice.

use std::convert::Infallible;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use super::BytePermit;

#[derive(Debug, Default)]
pub struct MeteredBody {
    document: Bytes,
    permit: BytePermit,
}

impl MeteredBody {
    pub fn new(document: Bytes, permit: BytePermit) -> Self {
        Self { document, permit }
    }
}

impl Body for MeteredBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.document.is_empty() {
            self.permit = BytePermit::default();
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(Frame::data(mem::take(&mut self.document)))))
    }

    fn is_end_stream(&self) -> bool {
        self.document.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.document.len() as u64)
    }
}
