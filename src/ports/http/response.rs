//! Answers: bodies, JSON, streams of events, and errors that say whether something was written.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use hyper::body::{Bytes, Frame, SizeHint};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::access::Denied;
use super::entity_tag::EntityTag;
use roundtable_client::{BulkError, Error, Outcome};
use roundtable_state_machine::LimitError;

/// Text in UTF-8.
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
pub(super) const JSON: &str = "application/json";
/// After this time a client may try again.
pub(super) const RETRY_AFTER_SECONDS: u64 = 1;

/// The body of an answer.
pub(super) enum Body {
    Whole(Bytes),
    /// Chunks that are produced only as fast as the client reads them.
    Stream(BoxStream<'static, Bytes>),
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match &mut *self {
            Self::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Self::Whole(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Self::Stream(stream) => {
                stream.poll_next_unpin(context).map(|bytes| Some(Ok(Frame::data(bytes?))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Stream(_) => SizeHint::default(),
        }
    }
}

/// An answer.
pub(super) type Answer = Response<Body>;

/// An answer with a body of this type.
pub(super) fn whole(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Body::Whole(body.into()));
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    // Values come from anywhere: no browser may take one for a page.
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

/// A user's bytes. If they are UTF-8, the answer says so: a client that reads them as text would otherwise guess.
pub(super) fn raw(bytes: Vec<u8>) -> Answer {
    let is_text = std::str::from_utf8(&bytes).is_ok();
    let kind = if is_text { "application/octet-stream; charset=utf-8" } else { "application/octet-stream" };
    whole(StatusCode::OK, kind, bytes)
}

/// The JSON bodies that only the HTTP API has; `openapi.json` describes them. Released keys never change.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum BodyJson<'a> {
    Written { written: bool },
    Deleted { existed: bool },
    DeletedPrefix { deleted: bool, count: u64 },
    Locks { locks: Vec<Value> },
    Held { claim: &'a str, token: u64 },
    Released { released: bool },
    Registered { claim: &'a str, version: u64 },
    Renewed { renewed: bool },
    Problem { error: &'a str, written: Option<bool> },
    Stopped { error: &'a str, written: Option<bool>, count: u64 },
    // A read that failed within an answer whose status is 200.
    ReadFailed { error: String },
}

impl BodyJson<'_> {
    /// An answer with this body and the status 200.
    pub(super) fn answer(&self) -> Answer {
        json_answer(StatusCode::OK, &json!(self))
    }
}

/// JSON, on one line.
pub(super) fn json_answer(status: StatusCode, value: &Value) -> Answer {
    whole(status, JSON, format!("{value}\n"))
}

/// Adds the header `ETag`.
pub(super) fn with_entity_tag(mut answer: Answer, tag: impl Into<EntityTag>) -> Answer {
    if let Ok(value) = format!("\"{}\"", tag.into()).parse() {
        answer.headers_mut().insert(ETAG, value);
    }
    answer
}

/// Server-sent events.
pub(super) fn events(stream: BoxStream<'static, Bytes>) -> Answer {
    let mut answer = whole(StatusCode::OK, "text/event-stream; charset=utf-8", Bytes::new());
    // Otherwise nginx keeps events until its buffer is full.
    answer.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    *answer.body_mut() = Body::Stream(stream);
    answer
}

/// One server-sent event. JSON has no line ends, so it is one line.
pub(super) fn event(name: &str, data: &Value) -> Bytes {
    format!("event: {name}\ndata: {data}\n\n").into()
}

/// Why a request failed, and whether anything was written.
#[derive(Debug)]
pub(super) struct Problem {
    status: StatusCode,
    why: String,
    /// `None`: the write may have been applied.
    written: Option<bool>,
    /// The current tag, after a conflict.
    tag: Option<EntityTag>,
    /// How many keys a request for many has changed before it failed.
    count: Option<u64>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, why: impl Into<String>) -> Self {
        Self { status, why: why.into(), written: Some(false), tag: None, count: None }
    }

    pub(super) fn bad_request(why: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, why)
    }

    /// The request may have had its effect.
    pub(super) fn unknown(why: String) -> Self {
        Self { written: None, ..Self::new(StatusCode::GATEWAY_TIMEOUT, why) }
    }

    /// An application has answered with this error. Only that knows what it has written.
    pub(super) fn of_application(why: String) -> Self {
        Self { written: None, ..Self::new(StatusCode::UNPROCESSABLE_ENTITY, why) }
    }

    pub(super) fn too_large(limit: usize) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body is longer than {limit} bytes"))
    }

    pub(super) fn too_slow(limit: Duration) -> Self {
        Self::new(StatusCode::REQUEST_TIMEOUT, format!("the body took longer than {} s", limit.as_secs()))
    }

    /// Adds the version that a condition has found.
    pub(super) fn with_tag(self, tag: Option<EntityTag>) -> Self {
        Self { tag, ..self }
    }

    pub(super) fn answer(self) -> Answer {
        let error = self.why.as_str();
        let written = self.written;
        let body = json!(match self.count {
            Some(count) => BodyJson::Stopped { error, written, count },
            None => BodyJson::Problem { error, written },
        });
        let mut answer = json_answer(self.status, &body);
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            answer.headers_mut().insert(RETRY_AFTER, RETRY_AFTER_SECONDS.into());
        }
        if self.status == StatusCode::UNAUTHORIZED {
            answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        match self.tag {
            Some(tag) => with_entity_tag(answer, tag),
            None => answer,
        }
    }
}

impl From<Denied> for Problem {
    fn from(denied: Denied) -> Self {
        let status = match denied {
            Denied::Token | Denied::Ticket | Denied::Code => StatusCode::UNAUTHORIZED,
            Denied::Host | Denied::Origin => StatusCode::FORBIDDEN,
        };
        Self::new(status, denied.to_string())
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::NotFound => StatusCode::NOT_FOUND,
            Error::Conflict { .. } => StatusCode::PRECONDITION_FAILED,
            Error::NotAnInteger
            | Error::Fenced { .. }
            | Error::TokenTooOld { .. }
            | Error::UnknownToken
            | Error::NotHeld => StatusCode::CONFLICT,
            Error::Limit(_) | Error::Refused(_) => StatusCode::BAD_REQUEST,
            Error::Denied(_) | Error::Revoked => StatusCode::FORBIDDEN,
            Error::Unknown | Error::TimedOut => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let written = (error.outcome() == Outcome::NotApplied).then_some(false);
        let tag = if let Error::Conflict { version } = &error { version.map(EntityTag::from) } else { None };
        Self { status, why: error.to_string(), written, tag, count: None }
    }
}

impl From<BulkError> for Problem {
    fn from(error: BulkError) -> Self {
        let why = error.to_string();
        Self::stopped(error, why)
    }
}

impl Problem {
    /// The failure of a request that changes many things.
    pub(super) fn stopped(error: BulkError, why: String) -> Self {
        let count = error.done;
        let problem = Self::from(error.cause);
        Self {
            why,
            written: if count > 0 { Some(true) } else { problem.written },
            count: Some(count),
            ..problem
        }
    }
}

impl From<LimitError> for Problem {
    fn from(error: LimitError) -> Self {
        Self::bad_request(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::internal::testing::Net;
    use roundtable_core::id::Version;

    #[test]
    fn a_status_says_whether_something_was_written() {
        for (error, status, written) in [
            (Error::Conflict { version: Some(Version(9)) }, 412, json!(false)),
            (Error::Locked, 503, json!(false)),
            (Error::UnknownToken, 409, json!(false)),
            (Error::NoQuorum, 503, json!(false)),
            (Error::MemoryFull, 503, json!(false)),
            (Error::Unknown, 504, json!(null)),
        ] {
            let answer = Problem::from(error).answer();
            assert_eq!(answer.status(), status);
            assert_eq!(answer.headers().contains_key(RETRY_AFTER), status == 503);
            assert_eq!(answer.headers().get(ETAG).is_some(), status == 412);
            let Body::Whole(body) = answer.body() else { panic!("a stream") };
            assert_eq!(serde_json::from_slice::<Value>(body).unwrap()["written"], written);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_stops_halfway_says_how_far_it_has_come() {
        let client = Net::new().client();
        for (pairs, written, count) in
            [(&[("", "")][..], false, 0), (&[("a", ""), ("b", ""), ("", "")], true, 2)]
        {
            let answer = Problem::from(client.put_many(pairs.iter().copied()).await.unwrap_err()).answer();
            let Body::Whole(body) = answer.body() else { panic!("a stream") };
            let body: Value = serde_json::from_slice(body).unwrap();
            assert_eq!((&body["written"], &body["count"]), (&json!(written), &json!(count)));
        }
    }
}
