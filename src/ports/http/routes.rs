//! Which request does what. `openapi.json` describes the same, and a test compares them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::StreamExt;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONNECTION, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use serde_json::json;

use super::access::{Denied, given_token};
use super::browser_code::Ends;
use super::connections::Connection;
use super::request::{Parameters, decoded};
use super::response::{Answer, Body, Problem, json_answer, whole};
use super::upload::{Upload, check_plain};
use super::{
    HttpState, datasets, health, keys, live, locks, members, metrics, pages, registrations, shards,
    transactions, watch,
};
use roundtable_client::Error;
use roundtable_client::health::{Asked, HealthReport, HealthScope};
use roundtable_client::internal::Bearer;
use roundtable_client::report::members::MemberDetails;
use roundtable_core::access::Need;
use roundtable_core::time::Clock;
use roundtable_net::Rpc;
use roundtable_wire::{GetLoad, GetReport, GetVerification, ListPeers, Metrics, SwarmState};

/// The description of this interface.
const DESCRIPTION: &str = include_str!("openapi.json");

/// What a path stands for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Page,
    Description,
    Live,
    Ready,
    Metrics,
    Token,
    Swarm,
    Feed,
    Members,
    MemberEvents,
    Keys,
    Key(Vec<u8>),
    Registration(Vec<u8>),
    Transaction,
    /// `None`: a parameter has the key.
    Location(Option<Vec<u8>>),
    Watch,
    Locks,
    Lock(Vec<u8>),
    Datasets,
    Dataset(Vec<u8>),
    Shard {
        pool: Vec<u8>,
        key: Vec<u8>,
    },
    PoolMetrics(Vec<u8>),
}

impl Resource {
    /// `None`: there is nothing at this path.
    pub(super) fn at(path: &str) -> Result<Option<Self>, Problem> {
        let named = [
            ("/v1/kv/", Self::Key as fn(Vec<u8>) -> Self),
            ("/v1/registrations/", Self::Registration),
            ("/metrics/pools/", Self::PoolMetrics),
            ("/v1/where/", |key| Self::Location(Some(key))),
            ("/v1/locks/", Self::Lock),
            ("/v1/datasets/", Self::Dataset),
        ];
        for (start, resource) in named {
            if let Some(name) = path.strip_prefix(start).filter(|name| !name.is_empty()) {
                return decoded(name).map(resource).map(Some);
            }
        }
        if let Some((pool, key)) = path.strip_prefix("/v1/shards/").and_then(|rest| rest.split_once('/')) {
            return Ok(Some(Self::Shard { pool: decoded(pool)?, key: decoded(key)? }));
        }
        Ok(Some(match path {
            "/" => Self::Page,
            "/v1/openapi.json" => Self::Description,
            "/livez" => Self::Live,
            "/readyz" => Self::Ready,
            "/metrics" => Self::Metrics,
            "/v1/token" => Self::Token,
            "/v1/swarm" => Self::Swarm,
            "/v1/swarm/events" => Self::Feed,
            "/v1/members" => Self::Members,
            "/v1/members/events" => Self::MemberEvents,
            "/v1/kv" => Self::Keys,
            "/v1/txn" => Self::Transaction,
            "/v1/where" => Self::Location(None),
            "/v1/watch" => Self::Watch,
            "/v1/locks" => Self::Locks,
            "/v1/datasets" => Self::Datasets,
            _ => return Ok(None),
        }))
    }

    /// The methods that it knows; `HEAD` goes with `GET`.
    pub(super) fn methods(&self) -> &'static [Method] {
        match self {
            Self::Key(_) | Self::Dataset(_) => &[Method::GET, Method::PUT, Method::DELETE],
            Self::Keys | Self::Datasets => &[Method::GET, Method::DELETE],
            Self::Registration(_) => &[Method::POST, Method::PUT, Method::DELETE],
            Self::Lock(_) => &[Method::GET, Method::POST, Method::PUT, Method::DELETE],
            Self::Token | Self::Transaction | Self::Shard { .. } => &[Method::POST],
            _ => &[Method::GET],
        }
    }

    /// Whether it needs no token: it tells no keys and no values.
    pub(super) fn is_public(&self) -> bool {
        matches!(self, Self::Page | Self::Description | Self::Live | Self::Ready | Self::Metrics)
    }
}

/// Answers a request.
pub(super) async fn answer(
    site: &HttpState,
    connection: &Arc<Connection>,
    ends: Ends,
    request: Request<Incoming>,
) -> Answer {
    connection.client_end.set_download(false);
    let (head, body) = request.into_parts();
    let mut body = Upload::new(body, &site.uploads, &connection.client_end);
    let mut answer = guarded(site, connection, ends, &head, &mut body).await.unwrap_or_else(Problem::answer);
    if !body.is_read() {
        connection.has_unread_body.store(true, Ordering::Relaxed);
        answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    answer
}

/// Authenticates a request and answers it. A request made with a ticket is cut off when the ticket is revoked.
async fn guarded(
    site: &HttpState,
    connection: &Arc<Connection>,
    ends: Ends,
    head: &Parts,
    body: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    let resource = Resource::at(head.uri.path())?;
    // Before the rights are checked: a restore may bring the ticket.
    match resource {
        _ if site.opened.is_cancelled() => {}
        Some(Resource::Live) => {}
        Some(Resource::Ready) => return Ok(health::starting()),
        _ => site.opened.cancelled().await,
    }
    let bearer = match site.access.check(&head.headers, site.certificate.as_ref()) {
        _ if resource.as_ref().is_some_and(Resource::is_public) => None,
        Ok(()) => None,
        // Never a ticket: the token has all rights.
        Err(Denied::Token) if resource == Some(Resource::Token) => {
            let is_redeemed = |code: &&[u8]| site.code.redeem(code, ends, Clock.now());
            given_token(&head.headers).filter(is_redeemed).ok_or(Denied::Code)?;
            None
        }
        Err(Denied::Token) => {
            let ticket =
                given_token(&head.headers).filter(|token| Bearer::may_be(token)).ok_or(Denied::Token)?;
            Some(
                site.client
                    .internal()
                    .rpc()
                    .access()
                    .and_then(|list| Bearer::of(ticket, list))
                    .ok_or(Denied::Ticket)?,
            )
        }
        Err(denied) => return Err(denied.into()),
    };
    let answer = tokio::select! {
        biased;
        () = Bearer::revoked(bearer.clone()) => return Err(Error::Unknown.into()),
        answer = routed(site, connection, resource, bearer.as_ref(), head, body) => answer?,
    };
    Ok(answer.map(|body| match body {
        Body::Stream(stream) => Body::Stream(stream.take_until(Bearer::revoked(bearer)).boxed()),
        whole @ Body::Whole(_) => whole,
    }))
}

async fn routed(
    site: &HttpState,
    connection: &Arc<Connection>,
    resource: Option<Resource>,
    bearer: Option<&Bearer>,
    head: &Parts,
    body: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    let Some(resource) = resource else {
        let why =
            format!("there is nothing at {}; /v1/openapi.json describes what there is", head.uri.path());
        return Err(Problem::new(StatusCode::NOT_FOUND, why));
    };
    // `hyper` sends no body in answer to `HEAD`.
    let is_head = head.method == Method::HEAD;
    let method = if is_head { Method::GET } else { head.method.clone() };
    if !resource.methods().contains(&method) {
        let known = resource.methods().iter().map(Method::as_str).collect::<Vec<_>>().join(", ");
        let why = format!("{} knows only {known}", head.uri.path());
        let mut answer = Problem::new(StatusCode::METHOD_NOT_ALLOWED, why).answer();
        answer.headers_mut().extend(HeaderValue::try_from(known).ok().map(|known| (ALLOW, known)));
        return Ok(answer);
    }
    if method != Method::GET {
        check_plain(&head.headers, !body.is_empty())?;
    }
    if matches!(resource, Resource::Lock(_)) && !body.is_empty() {
        // `curl -d lease=5m` would get a lock with another lease.
        return Err(Problem::bad_request(
            "requests for locks have no body: write the parameters behind a `?`",
        ));
    }
    if matches!(resource, Resource::Registration(_)) && method != Method::POST && !body.is_empty() {
        return Err(Problem::bad_request(
            "only POST sets the value of a registered key: this request has no body",
        ));
    }
    if let (Resource::Swarm | Resource::Feed, Some(bearer)) = (&resource, bearer) {
        // These answers show the names of all locks.
        bearer.check(Need::READ_ALL)?;
    }
    let client = &site.client.internal().on_behalf_of(bearer).internal().for_new_caller();
    let parameters = Parameters::parse(head.uri.query())?;
    match resource {
        Resource::Page => Ok(live::page()),
        Resource::Description => Ok(whole(StatusCode::OK, "application/json", DESCRIPTION)),
        Resource::Live => Ok(health::live(client).await),
        Resource::Ready => Ok(health::ready(client).await),
        Resource::Metrics => counted(site).await,
        Resource::Token => Ok(json_answer(StatusCode::OK, &json!({"token": site.access.token.text()}))),
        Resource::Swarm => site.feed.once().await,
        Resource::Feed => Ok(site.feed.follow(site, connection.lasting()?)),
        Resource::Members => members::list(client, parameters).await,
        Resource::MemberEvents => members::follow(site, connection.lasting()?, parameters),
        Resource::Keys if method == Method::GET => pages::list(site, client, parameters).await,
        Resource::Keys => keys::delete_prefix(site, client, &head.headers, parameters, body).await,
        Resource::Key(key) if method == Method::GET => {
            keys::get(site, client, key, &head.headers, parameters).await
        }
        Resource::Key(key) if method == Method::PUT => {
            keys::put(client, key, &head.headers, parameters, body).await
        }
        Resource::Key(key) => keys::delete(client, key, &head.headers, parameters).await,
        Resource::Registration(key) if method == Method::POST => {
            registrations::register(client, key, parameters, body).await
        }
        Resource::Registration(key) if method == Method::PUT => {
            registrations::renew(client, key, parameters).await
        }
        Resource::Registration(key) => registrations::release(client, key, parameters).await,
        Resource::Transaction => transactions::run(client, parameters, body).await,
        Resource::Location(key) => keys::location(client, key, parameters).await,
        Resource::Watch => watch::follow(site, connection, bearer, parameters),
        Resource::PoolMetrics(pool) => shards::counted(client, &pool, parameters).await,
        Resource::Shard { pool, key } => shards::request(client, &pool, &key, parameters, body).await,
        Resource::Locks => locks::list(client, parameters).await,
        Resource::Lock(name) if method == Method::GET => locks::show(client, name, parameters).await,
        Resource::Lock(name) if method == Method::POST => {
            locks::acquire(client, connection, name, parameters).await
        }
        Resource::Lock(name) if method == Method::PUT => locks::renew(client, name, parameters).await,
        Resource::Lock(name) => locks::release(client, name, parameters).await,
        Resource::Datasets if method == Method::GET => datasets::list(client, parameters).await,
        Resource::Datasets => {
            Box::pin(datasets::delete_prefix(site, client, &head.headers, parameters, body)).await
        }
        Resource::Dataset(name) => {
            let (dataset, headers) = (&client.dataset(name), &head.headers);
            // Boxed, so that requests for keys don't pay for the size of these futures.
            match method {
                Method::GET => {
                    connection.client_end.set_download(true);
                    Box::pin(datasets::get(site, dataset, headers, parameters, !is_head)).await
                }
                Method::PUT => Box::pin(datasets::put(site, dataset, headers, parameters, body)).await,
                _ => Box::pin(datasets::delete(dataset, headers, parameters)).await,
            }
        }
    }
}

/// The metrics of the member that this server runs in.
async fn counted(site: &HttpState) -> Result<Answer, Problem> {
    let Some(node) = site.client.internal().rpc().home() else {
        let why = "this process is a client: only members have metrics (`roundtable up --http`)";
        return Err(Problem::new(StatusCode::NOT_FOUND, why));
    };
    let metrics = site.client.internal().ask(node, Metrics).await.map_err(|error| match error {
        // The request writes nothing.
        Error::Refused(why) => Problem::new(StatusCode::BAD_GATEWAY, why),
        error => error.into(),
    })?;
    let cache = site.client.cache_stats();
    let text = match metrics.status.state {
        SwarmState::Created { .. } => {
            let view = site.client.view().await?;
            let peers = site.client.internal().ask(node, ListPeers).await?;
            let checkup = HealthReport::look(&site.client, view, HealthScope::Metrics).await;
            let own = if checkup.asked == Asked::All {
                metrics::text(&metrics, cache, Some(&checkup.health()))
                    + &metrics::of_datasets(checkup.blocks.datasets)
            } else {
                metrics::of_node(&metrics, cache)
            };
            let details = MemberDetails::look(&site.client, node).await;
            own + &metrics::of_problems(&checkup.problems())
                + &metrics::of_outage(checkup.partitions_without_leader(&metrics.status))
                + &metrics::of_peers(&peers.0, &checkup.view.members, &details)
                + &metrics::of_labels(&details.labels(node))
        }
        SwarmState::Searching { .. } | SwarmState::Client => metrics::text(&metrics, cache, None),
    };
    let text = text
        + &metrics::of_differences(site.client.internal().ask(node, GetVerification).await?.differing.len());
    let text = text + &metrics::of_load(&*site.client.internal().ask(node, GetLoad).await?);
    let text = text + &metrics::of_space(&site.client.internal().ask(node, GetReport).await?.0);
    let certificate = site.certificate.as_ref().map(|it| metrics::of_certificate(it.expiry()));
    Ok(whole(StatusCode::OK, metrics::CONTENT_TYPE, text + &certificate.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    /// All paths, as the description writes them.
    const PATHS: [&str; 23] = [
        "/",
        "/livez",
        "/metrics",
        "/metrics/pools/{pool}",
        "/readyz",
        "/v1/datasets",
        "/v1/datasets/{name}",
        "/v1/kv",
        "/v1/kv/{key}",
        "/v1/locks",
        "/v1/locks/{name}",
        "/v1/members",
        "/v1/members/events",
        "/v1/openapi.json",
        "/v1/registrations/{key}",
        "/v1/shards/{pool}/{key}",
        "/v1/swarm",
        "/v1/swarm/events",
        "/v1/token",
        "/v1/txn",
        "/v1/watch",
        "/v1/where",
        "/v1/where/{key}",
    ];

    #[test]
    fn the_description_has_each_path_with_its_methods() {
        let description: Value = serde_json::from_str(DESCRIPTION).unwrap();
        let paths = description["paths"].as_object().unwrap();
        let described: BTreeSet<&str> = paths.keys().map(String::as_str).collect();
        assert_eq!(described, BTreeSet::from(PATHS));
        for (path, methods) in paths {
            let resource = Resource::at(path).ok().flatten().unwrap_or_else(|| panic!("nothing at {path}"));
            let methods = methods.as_object().unwrap();
            let described: BTreeSet<String> = methods.keys().map(|method| method.to_uppercase()).collect();
            let known = resource.methods().iter().map(ToString::to_string).collect();
            assert_eq!(described, known, "{path}");
            for (method, operation) in methods {
                let is_public = operation["security"].as_array().is_some_and(Vec::is_empty);
                assert_eq!(is_public, resource.is_public(), "{method} {path}");
            }
        }
    }

    #[test]
    fn a_key_may_look_like_a_path() {
        let at = |path| Resource::at(path).ok().flatten();
        assert_eq!(at("/v1/kv/a/b%2Fc/"), Some(Resource::Key(b"a/b/c/".to_vec())));
        assert_eq!(at("/v1/kv/"), None);
        assert_eq!(at("/v1/other"), None);
    }
}
