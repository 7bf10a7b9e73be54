//! `If-Match` and `If-None-Match`, as in RFC 9110, section 13.1.

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName, IF_MATCH, IF_NONE_MATCH};

use super::entity_tag::EntityTag;
use super::response::Problem;
use roundtable_client::{Client, Error};
use roundtable_core::id::Version;

/// The conditions of a request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    if_match: Option<EntityTags>,
    if_none_match: Option<EntityTags>,
}

#[derive(Debug, PartialEq, Eq)]
enum EntityTags {
    Any,
    /// Tags that this server never sends match nothing, and are left out.
    Listed(Vec<EntityTag>),
}

impl Conditions {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            if_match: EntityTags::of(headers, &IF_MATCH)?,
            if_none_match: EntityTags::of(headers, &IF_NONE_MATCH)?,
        })
    }

    /// Whether `If-Match` holds for the current tag; `None`: the key or dataset is absent.
    pub(super) fn if_match(&self, current: Option<EntityTag>) -> bool {
        self.if_match.as_ref().is_none_or(|tags| tags.name(current))
    }

    /// Whether the `If-None-Match` of a read shows that the client has the current data. Only the whole tag shows that.
    pub(super) fn is_cached(&self, current: EntityTag) -> bool {
        self.if_none_match.as_ref().is_some_and(|tags| match tags {
            EntityTags::Any => true,
            EntityTags::Listed(tags) => tags.contains(&current),
        })
    }

    /// Whether both conditions allow a write.
    pub(super) fn hold(&self, current: Option<EntityTag>) -> bool {
        self.if_match(current) && self.if_none_match.as_ref().is_none_or(|tags| !tags.name(current))
    }

    /// Changes a key at a moment at which the conditions hold. `swap` is a compare-and-swap with the expected version.
    pub(super) async fn change<T, F: Future<Output = Result<T, Error>>>(
        &self,
        client: &Client,
        key: &[u8],
        swap: impl Fn(Option<Version>) -> F,
    ) -> Result<T, Problem> {
        let until = client.internal().now() + client.internal().deadline();
        let mut version = match (&self.if_match, &self.if_none_match) {
            (Some(EntityTags::Listed(tags)), None)
                if let Some(version) = tags.iter().find_map(|tag| tag.plain()) =>
            {
                Some(version)
            }
            (None, Some(EntityTags::Any)) => None,
            _ => client.internal().get_any(key).await?.map(|entry| entry.version),
        };
        while self.hold(version.map(EntityTag::from)) {
            if client.internal().now() >= until {
                return Err(Problem::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "other clients kept changing the key: try again",
                ));
            }
            match swap(version).await {
                Err(Error::Conflict { version: found }) => version = found,
                result => return Ok(result?),
            }
        }
        Err(Error::Conflict { version }.into())
    }
}

impl EntityTags {
    /// Reads all lines of a header. A malformed one is an error: its sender relies on a condition.
    fn of(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, Problem> {
        let lines: Vec<_> =
            headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
        if lines.is_empty() {
            return Ok(None);
        }
        // A proxy that compresses a value marks its tag as weak. Such tags match only in `If-None-Match`.
        Self::parse(lines.join(",").trim(), name == IF_NONE_MATCH).map(Some).ok_or_else(|| {
            Problem::bad_request(format!(
                "{name}: give `*`, or tags in quotes as the header ETag has them, for example \"9\""
            ))
        })
    }

    fn parse(text: &str, takes_weak: bool) -> Option<Self> {
        const BETWEEN: [char; 3] = [',', ' ', '\t'];
        if text == "*" {
            return Some(Self::Any);
        }
        let mut tags = Vec::new();
        let mut rest = text.trim_start_matches(BETWEEN);
        while !rest.is_empty() {
            let weak = rest.strip_prefix("W/");
            let (tag, after) = weak.unwrap_or(rest).strip_prefix('"')?.split_once('"')?;
            tags.extend(EntityTag::parse(tag).filter(|_| takes_weak || weak.is_none()));
            rest = after.trim_start_matches(BETWEEN);
        }
        Some(Self::Listed(tags))
    }

    fn name(&self, current: Option<EntityTag>) -> bool {
        current.is_some_and(|current| match self {
            Self::Any => true,
            Self::Listed(tags) => tags.iter().any(|tag| tag.names(current)),
        })
    }
}
