//! Serves the ports and prints the events of a node that has started, until it ends.

use std::io;

use futures::FutureExt as _;
use futures::future::{join, join3};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;

use super::as_service::{self, OwnService};
use super::events::EventPrinter;
use super::nearby::OtherSwarms;
use super::screen::Screen;
use super::settings::{SettledPorts, Started};
use super::start::NodeRun;
use super::storage::Storage;
use super::{background, notify, quorum};
use crate::commands::admin::policy::note_other_count;
use crate::connect::{Target, name_taken};
use crate::local::link_file::{self, LinkDirectories, LinkFile};
use crate::local::signals::Signals;
use crate::options::redis::introduce as introduce_redis;
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::journal::Priority;
use crate::output::render::{Output, note};
use roundtable_client::health::may_stop::{MayStop, Obstacle};
use roundtable_client::report::json::merged;
use roundtable_client::report::view::plain_address;
use roundtable_core::multiaddr::is_loopback;
use roundtable_node::{Node, NodeEvent, Reach};
use roundtable_ports::http::Server as HttpServer;
use roundtable_ports::redis::Server as RedisServer;

const EXPELLED: &str = "this node was expelled, and has stopped. Nothing on its disk was deleted. To come back as a \
     new node, give --join with a new code, and --new or an empty --data-dir.";
const LOCKED_OUT: &str = "the swarm's secret has changed while this node was away, so the node has stopped. It holds no \
     data. Start it again; if no other node runs on this machine, give --join with a new code or ticket.";

/// Why a node has ended without an error.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// A signal or a client asked the node to end.
    Asked,
    /// An operator removed it while it was away.
    Removed,
}

/// The ports of a node that answer clients.
struct Servers {
    redis: Option<RedisServer>,
    http: Option<HttpServer>,
    link_file: Option<LinkFile>,
}

impl Servers {
    /// Lets the clients of a port have the answers that they wait for, while the node can still give them.
    async fn stop(self) {
        drop(self.link_file);
        if let Some(server) = self.redis {
            server.stop().await;
        }
        if let Some(server) = self.http {
            server.stop().await;
        }
    }
}

impl NodeRun<'_> {
    /// Begins to answer clients, says where the node is, and saves that.
    fn open(
        &self,
        started: &Started,
        storage: &Storage,
        SettledPorts { client, redis, http, has_tls }: SettledPorts,
        target: &Target,
        output: Output,
    ) -> Result<Servers, Failure> {
        let node = &started.node;
        if is_on_network(node) && node.is_open() {
            note(&output.warning(
                "WARNING: no secret, so everyone who reaches this machine can join, read and write everything",
            ));
        }
        introduce(node, storage, output)?;
        if started.share.weight == Some(0) && node.swarm().is_none() && !self.plan.only_joins {
            note("with --weight 0 this node creates no swarm: it waits for a node that holds data");
        }
        if let Some(file) = node.departure_note() {
            note(&format!(
                "this node has left the swarm `{}`, so it creates no second one: it waits for a member, and joins as a \
                 new node.\nTo begin a new swarm instead, stop the node, then {}.",
                node.swarm_name(),
                storage.how_to_forget(file)
            ));
        }
        let redis = redis.map(|listener| listener.serve(&client));
        if let Some(server) = &redis {
            introduce_redis(server, has_tls, output)?;
        }
        let mut link_file = None;
        if let Some(server) = &http {
            server.open();
            let service = self.service.as_ref().map(|service| service.directory.as_path());
            let directories = LinkDirectories { service, runtime: target.runtime_dir.as_deref() };
            link_file =
                link_file::introduce(server, self.up.http.guard.has_new_token(), directories, output)?;
        }
        let serves = [redis.as_ref().map(RedisServer::address), http.as_ref().map(HttpServer::address)];
        self.save_settings(started, serves, target);
        Ok(Servers { redis, http, link_file })
    }

    pub(super) async fn serve(
        &self,
        (started, storage): (Started, Storage),
        ports: SettledPorts,
        others: &mut OtherSwarms,
        signals: &mut Signals,
        target: &Target,
        output: Output,
    ) -> Result<Ending, Failure> {
        let mut events = started.node.events();
        // Its directory may have led the node into another swarm than the options name.
        self.aim(&started.node, target);
        let servers = self.open(&started, &storage, ports, target, output)?;
        let Started { node, share, .. } = started;
        let printer = EventPrinter::new(node.swarm_name(), is_on_network(&node), node.reach())
            .expecting(self.up.expect.is_some())
            .storing_in(storage.path());
        let mut screen = Screen::new(node.client(), output);
        let notes = join(note_other_count(&node, self.up.replicas), warn_if_out_of_reach(&node));
        let mut notes = std::pin::pin!(notes.fuse());
        let arrival = async {
            if let Some(swarm) = node.in_swarm().await {
                self.arrive(&node, swarm, target).await;
            }
            background::report_ready(&node).await;
        };
        let ready =
            join3(as_service::register_outside_tmp(&node, target), arrival, notify::report_ready(&node));
        let mut ready = Box::pin(ready.fuse());
        let lender = self.plan.data_dir.as_deref().and_then(|path| OwnService::lending(path, target));
        let echo =
            |pool| node.client().shards(pool).serve(crate::commands::inspect::bench::echo).into_future();
        let mut echo: JoinSet<_> = self.up.echo.iter().map(echo).collect();
        loop {
            tokio::select! {
                Some(Ok(Err(error))) = echo.join_next() => return Err(error.into()),
                _ = &mut ready => {}
                verdict = screen.next() => print_verdict(&verdict, &node, &storage, output).await?,
                ((), ()) = &mut notes => {}
                refusal = others.next() => others.print(refusal, &printer, output)?,
                event = events.recv() => match event {
                    Ok(event) if others.has_told(&event) || others.ask(&printer.swarm, &event) => {}
                    Ok(NodeEvent::NotCreated { directory }) => return Err(name_taken(node.swarm_name(), &directory)),
                    Ok(event) => {
                        if let Some(service) = self.service.as_ref().or(lender.as_ref()) {
                            service.note(&node, &event);
                        }
                        if let NodeEvent::Created(swarm) | NodeEvent::Joined(swarm) | NodeEvent::Resumed(swarm) = event {
                            self.arrive(&node, swarm, target).await;
                        }
                        if event == NodeEvent::Left {
                            self.depart(&node, target);
                        }
                        printer.print(&event, output)?;
                        match event {
                            NodeEvent::Created(_)
                            | NodeEvent::Joined(_)
                            | NodeEvent::Resumed(_)
                            | NodeEvent::StorageFull
                            | NodeEvent::StorageNotFull
                            | NodeEvent::StorageHangs
                            | NodeEvent::StorageAnswers
                            | NodeEvent::Member { .. } => screen.note_change(),
                            NodeEvent::Left | NodeEvent::Stopping => {
                                drop(ready);
                                self.aim(&node, target);
                                servers.stop().await;
                                stop_node(&node, &storage).await;
                                return Ok(Ending::Asked);
                            }
                            NodeEvent::Removed => {
                                node.end().await;
                                servers.stop().await;
                                return Ok(Ending::Removed);
                            }
                            NodeEvent::Expelled => return Err(Failure::other(EXPELLED)),
                            NodeEvent::LockedOut => return Err(Failure::new(Code::Unreachable, LOCKED_OUT)),
                            NodeEvent::StorageFailed { .. } => {
                                return Err(Failure::other(format!(
                                    "the disk failed, so the node acknowledged nothing more and ended. Repair the \
                                     disk that has its data. {}.",
                                    storage.how_to_continue()
                                )));
                            }
                            _ => {}
                        }
                    }
                    Err(RecvError::Lagged(missed)) => {
                        note(&format!("(events came too fast: {missed} not shown)"));
                    }
                    Err(RecvError::Closed) => return Err(Failure::other("the node ended unexpectedly")),
                },
                _ = signals.next() => break,
            }
        }
        drop((screen, ready));
        self.aim(&node, target);
        servers.stop().await;

        if storage == Storage::Memory {
            return leave(&node, events, &printer, signals, output).await.map(|()| Ending::Asked);
        }
        note(&match share.weight {
            Some(0) => "stopping: this node holds no data, so the swarm is not affected".to_owned(),
            _ => format!("stopping: the data stays here. {}.", storage.how_to_continue()),
        });
        stop_node(&node, &storage).await;
        Ok(Ending::Asked)
    }
}

/// Says whether a node may stop now, and without a quorum, what brings it back.
async fn print_verdict(
    verdict: &MayStop,
    node: &Node,
    storage: &Storage,
    output: Output,
) -> Result<(), Failure> {
    let cure = match verdict {
        MayStop::Needed(Obstacle::NoQuorum(_)) => quorum::cure(node).await,
        _ => quorum::Cure::default(),
    };
    let text = || storage.advice(&cure).unwrap_or_else(|| verdict.text());
    notify::status(&text());
    let is_trouble = matches!(verdict, MayStop::Needed(Obstacle::NoQuorum(_) | Obstacle::Differing(_)));
    let priority = if is_trouble { Priority::Warning } else { Priority::Info };
    output.with_priority(priority).answer(text, || {
        merged(verdict.json(), EventJson::AnyOneNode { nodes_to_start: cure.to_start }.json())
    })?;
    Ok(())
}

/// Stops a node that keeps its data, and says so if the others can't go on without it.
async fn stop_node(node: &Node, storage: &Storage) {
    node.hand_over().await;
    if let Some(loss) = quorum::loss_without(node).await {
        note(&loss);
    }
    node.end().await;
    storage.note_stop();
}

/// Moves the data of a node in memory to other nodes, and then ends it.
async fn leave(
    node: &Node,
    mut events: Receiver<NodeEvent>,
    printer: &EventPrinter,
    signals: &mut Signals,
    output: Output,
) -> Result<(), Failure> {
    note("leaving: moving data to other nodes. To exit immediately, press Ctrl-C again.");
    let mut leaving = std::pin::pin!(node.leave());
    loop {
        tokio::select! {
            () = &mut leaving => {
                while let Ok(event) = events.try_recv() {
                    printer.print(&event, output)?;
                }
                return Ok(());
            }
            Ok(event) = events.recv() => printer.print(&event, output)?,
            _ = signals.next() => {
                return Err(Failure::new(
                    Code::Interrupted,
                    "exited immediately: data without a copy on another node is lost",
                ));
            }
        }
    }
}

/// Whether other machines can reach a node.
fn is_on_network(node: &Node) -> bool {
    *node.reach() != Reach::ThisMachine
}

/// Warns if a node with data listens only on this machine, although several members of its swarm are on the network. Two
/// such nodes on different machines could not exchange data.
async fn warn_if_out_of_reach(node: &Node) {
    if is_on_network(node) {
        return;
    }
    // By then it has heard from the members.
    node.ready().await;
    let Ok(view) = node.client().view().await else { return };
    let on_network = view.holders().filter(|member| !member.addresses.iter().all(|it| is_loopback(it)));
    if on_network.count() > 1 && view.holders().any(|member| member.node == node.id()) {
        note(
            "WARNING: this node listens on this machine only, but its swarm is on the network, and other machines \
             can't reach it. Stop it, and start it again with --lan.",
        );
    }
}

/// Prints the node's id, its addresses and where its data is: they are set before anything can subscribe to events.
fn introduce(node: &Node, storage: &Storage, output: Output) -> io::Result<()> {
    let addresses = node.addresses();
    output.introduce(
        || {
            let plain: Vec<String> = addresses.iter().map(|address| plain_address(address)).collect();
            let kept = storage.path().map(|path| format!("\nits data is in {}", path.display()));
            format!("node {} listens on {}{}", node.id(), plain.join(", "), kept.unwrap_or_default())
        },
        || {
            let node = node.id().to_string();
            let data_dir = storage.path();
            EventJson::Started { node, addresses: &addresses, data_dir }.json()
        },
    )
}
