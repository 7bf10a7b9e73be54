//! The page, and the stream of snapshots that it shows.
//!
//! One task looks at the swarm for all pages, once a second while any is open. Otherwise it only looks who is a member,
//! so that the next page knows what happened before.

mod headline;
mod history;
mod lists;
mod snapshot;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select_ok;
use futures::{FutureExt as _, StreamExt, stream};
use hyper::StatusCode;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue, REFERRER_POLICY};
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};

use super::HttpState;
use super::connections::StreamPermit;
use super::response::{Answer, Problem, event, json_answer, whole};
use history::History;
use lists::{Copies, List};
use roundtable_client::health::{HealthScope, RepeatedCheckup};
use roundtable_client::report::members::MemberDetails;
use roundtable_client::report::names::{learn_from, named_view};
use roundtable_client::report::view::name;
use roundtable_client::{Client, Error};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::time::Clock;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc as _;
use roundtable_net::future::join_all;
use roundtable_wire::{CountCacheHits, GetReport, Listed, Metrics, NodeMetrics, SwarmView};
use snapshot::{Contents, snapshot};

const PAGE: &str = include_str!("page.html");
/// The browser loads nothing from elsewhere, sends nothing elsewhere, and shows the page in no other.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; \
     img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Pause between two looks while a page is open.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two looks at the members while none is.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_millis(800);
/// Members asked concurrently.
const ASKED_AT_ONCE: usize = 64;
/// Members that are asked for their views in place of a silent one.
const STAND_INS: usize = 3;

/// The page. It holds nothing about the swarm.
pub(super) fn page() -> Answer {
    let mut answer = whole(StatusCode::OK, "text/html; charset=utf-8", PAGE);
    let headers = answer.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    answer
}

/// Looks at the swarm for all pages of a server.
#[derive(Clone)]
pub(super) struct Feed {
    client: Client,
    /// `None`: no page is open.
    latest: watch::Sender<Option<Arc<Value>>>,
    opened: Arc<Notify>,
    copies: watch::Sender<Copies>,
}

impl Feed {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            latest: watch::Sender::new(None),
            opened: Arc::default(),
            copies: watch::Sender::default(),
        }
    }

    /// Looks at the swarm until the future is dropped.
    pub(super) async fn run(self) {
        let stale = self.client.stale();
        let counting = lists::count_copies(&stale, &self.copies, || self.latest.receiver_count() > 0);
        let (never, _) = futures::future::select(counting.boxed(), self.look_again_and_again().boxed())
            .await
            .factor_first();
        match never {}
    }

    async fn look_again_and_again(&self) -> Infallible {
        let mut history = History::default();
        let mut checkups = RepeatedCheckup::new(HealthScope::Page);
        let mut last_view = None;
        loop {
            let pause = if self.latest.receiver_count() > 0 {
                let look = Box::pin(self.look(&mut checkups, &mut history, &mut last_view)).await;
                self.latest.send_replace(Some(Arc::new(look)));
                INTERVAL
            } else {
                self.latest.send_replace(None);
                if let Ok(view) = named_view(&self.client).await {
                    let details = MemberDetails::look(&self.client, view.node).await;
                    history.note_members(&view, &details, Clock::unix_ms());
                    let leaders = (0..).map(PartitionId).zip(&view.leaders);
                    let known = leaders.filter_map(|(partition, leader)| Some((partition, (*leader)?)));
                    history.note_leaders(known.collect(), Clock::unix_ms());
                }
                IDLE_INTERVAL
            };
            // A newly opened page ends the pause.
            drop(tokio::time::timeout(pause, self.opened.notified()).await);
        }
    }

    async fn look(
        &self,
        checkups: &mut RepeatedCheckup,
        history: &mut History,
        last_view: &mut Option<SwarmView>,
    ) -> Value {
        let client = self.client.with_deadline(ANSWER_LIMIT);
        let view = match view(&client, last_view.as_ref()).await {
            Ok(view) => last_view.insert(view).clone(),
            Err(error) => {
                let silent =
                    last_view.as_ref().map_or_default(|last| format!("no answer from {}: ", name(last.node)));
                return json!({"at": Clock::unix_ms(), "error": format!("{silent}{error}")});
            }
        };
        let (metrics, cache_hits, reports, details, ()) = tokio::join!(
            from_each(&client, &view, Metrics),
            from_each(&client, &view, CountCacheHits),
            from_each(&client, &view, GetReport),
            MemberDetails::look(&client, view.node),
            learn_from(&client, view.node),
        );
        let metrics: Vec<NodeMetrics> = metrics.into_values().map(|metrics| *metrics).collect();
        // Only leaders count locks, so the count is complete only if all leaders have answered.
        let all_count = view.leaders.iter().flatten().count() == view.partitions as usize
            && metrics.len() == view.members.iter().filter(|member| member.state.is_present()).count();
        let has_locks = !all_count || metrics.iter().any(|metrics| metrics.locks > 0);
        // Read stale copies, so that the page also works without a quorum.
        let stale = client.stale();
        let locks = async { if has_locks { lists::locks(&stale).await } else { Ok(List::default()) } };
        let statuses: Vec<_> = metrics.iter().map(|metrics| metrics.status.clone()).collect();
        let (locks, datasets, checkup) = tokio::join!(
            tokio::time::timeout(ANSWER_LIMIT, locks),
            tokio::time::timeout(ANSWER_LIMIT, lists::datasets(&stale, &self.copies)),
            checkups.look(&client, view, Some(statuses))
        );
        let [locks, datasets] = [locks, datasets].map(|list| list.ok().and_then(Result::ok));
        let contents = Contents { details, cache_hits, reports, locks, datasets };
        snapshot(&checkup, &metrics, &contents, history, Clock::unix_ms())
    }

    /// One snapshot.
    pub(super) async fn once(&self) -> Result<Answer, Problem> {
        let mut latest = self.subscribe();
        let next = async {
            let look = latest.wait_for(Option::is_some).await.ok()?;
            look.clone()
        };
        match tokio::time::timeout(self.client.internal().deadline(), next).await.ok().flatten() {
            Some(look) if look.get("error").is_some() => {
                Ok(json_answer(StatusCode::SERVICE_UNAVAILABLE, &look))
            }
            Some(look) => Ok(json_answer(StatusCode::OK, &look)),
            None => Err(Error::TimedOut.into()),
        }
    }

    /// A snapshot each second, as server-sent events.
    pub(super) fn follow(&self, site: &HttpState, lasting: StreamPermit) -> Answer {
        let mut latest = self.subscribe();
        // What is known already comes at once.
        latest.mark_changed();
        let news = stream::unfold(latest, |mut latest| async move {
            loop {
                latest.changed().await.ok()?;
                let look = latest.borrow_and_update().clone();
                if let Some(look) = look {
                    return Some((event("swarm", &look), latest));
                }
            }
        });
        super::watch::stream_of(site, lasting, news.boxed())
    }

    fn subscribe(&self) -> watch::Receiver<Option<Arc<Value>>> {
        let latest = self.latest.subscribe();
        self.opened.notify_one();
        latest
    }
}

/// The view of the node that gave the last one. If that node is silent, a server beside the swarm turns to another.
async fn view(client: &Client, last: Option<&SwarmView>) -> Result<SwarmView, Error> {
    let Some(last) = last.filter(|_| client.internal().rpc().home().is_none()) else {
        return client.view().await;
    };
    if let Ok(view) = client.view_of(last.node).await {
        return Ok(view);
    }
    let others = last.members.iter().filter(|member| member.state.is_present() && member.node != last.node);
    let asked = others.take(STAND_INS).map(|member| client.view_of(member.node).boxed());
    Ok(select_ok(asked.chain([client.view().boxed()])).await?.0)
}

/// The responses of all members that answer.
async fn from_each<A>(client: &Client, view: &SwarmView, request: A) -> VecMap<NodeId, A::Output>
where
    A: Listed<Output: Send> + Clone + Send + Sync,
{
    let there = view.members.iter().filter(|member| member.state.is_present());
    let ask = |node, request| async move { Some((node, client.internal().ask(node, request).await.ok()?)) };
    let asked: Vec<_> = there.map(|member| ask(member.node, request.clone())).collect();
    join_all(ASKED_AT_ONCE, asked).await.into_iter().flatten().collect()
}
