//! Inspects request and response bodies as they stream through.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use http_body::{Body as _, Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Bytes;

/// What comes next of a body.
pub(super) type BodyPart = Poll<Option<Result<Frame<Bytes>, Status>>>;

/// This body, each part of which goes through `see`, with whether it was the last. What `see` holds is there as long as the body.
pub(super) fn seen(body: Body, see: impl FnMut(BodyPart, bool) -> BodyPart + Send + Unpin + 'static) -> Body {
    Body::new(Seen { body, see })
}

struct Seen<F> {
    body: Body,
    see: F,
}

impl<F: FnMut(BodyPart, bool) -> BodyPart + Unpin> http_body::Body for Seen<F> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> BodyPart {
        let part = Pin::new(&mut self.body).poll_frame(context);
        let is_last = self.body.is_end_stream();
        (self.see)(part, is_last)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The first data of this body, if it has arrived already. The body still yields all that it had.
pub(super) fn peek(body: &mut Body) -> Option<Bytes> {
    let Poll::Ready(Some(first)) = Pin::new(&mut *body).poll_frame(&mut Context::from_waker(Waker::noop()))
    else {
        return None;
    };
    let data = first.as_ref().ok().and_then(Frame::data_ref).cloned();
    *body = Body::new(Peeked { first: Some(first), rest: std::mem::take(body) });
    data
}

struct Peeked {
    first: Option<Result<Frame<Bytes>, Status>>,
    rest: Body,
}

impl http_body::Body for Peeked {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> BodyPart {
        match self.first.take() {
            Some(first) => Poll::Ready(Some(first)),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};

    use super::*;

    #[tokio::test]
    async fn peeking_takes_nothing_from_the_body() {
        let (sender, parts) = futures::channel::mpsc::unbounded::<Result<&'static str, Status>>();
        let mut body = Body::new(axum::body::Body::from_stream(parts));
        assert_eq!(peek(&mut body), None, "nothing has arrived");
        for part in ["first", "second"] {
            sender.unbounded_send(Ok(part)).unwrap();
        }
        drop(sender);
        assert_eq!(peek(&mut body).unwrap(), "first");
        let frames = stream::poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let read: Vec<_> = frames.map(|frame| frame.unwrap().into_data().unwrap()).collect().await;
        assert_eq!(read, ["first", "second"]);
    }
}
