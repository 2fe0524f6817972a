//! What an answer holds of the byte budget, carried by its body until the bytes have left.
//!
//! A handler is done long before its answer is, so what it holds goes with the body. The listener asks a body for more once what
//! it gave before has found room on the way to the reader. So what a document holds is given back when more is asked for after
//! it, or when the body is dropped. What has found room but has not left yet is bounded by the window of the reader and one slice.

use std::convert::Infallible;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use super::Held;

/// A body that is a document and nothing else.
#[derive(Debug, Default)]
pub struct Carried {
    document: Bytes,
    held: Held,
}

impl Carried {
    /// Nothing was asked for yet.
    pub fn new(document: Bytes, held: Held) -> Self {
        Self { document, held }
    }
}

impl Body for Carried {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.document.is_empty() {
            self.held = Held::default();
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
