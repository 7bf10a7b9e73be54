//! Ends a node in an orderly way when its process or an operator asks for that.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;

use crate::Node;
use roundtable_client::report::plural::counted;

/// A node in memory that has not left after this time says why. Docker kills a process after 10 s.
const SILENT_WAIT: Duration = Duration::from_secs(3);
/// How long the node has to tell its status for that.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

impl Node {
    /// Ends the node without harm to its swarm: the right call when a program ends. A node with a data directory
    /// [stops](Node::stop), and returns with its data at the next start. A node in memory [leaves](Node::leave), so that
    /// the others take over its data.
    ///
    /// A stop waits up to 8 s for other nodes to take over what the node leads. A leave takes as long as the data needs to
    /// move. Without a quorum, it waits for the missing members as long as [`replace_after`](crate::NodeBuilder::replace_after)
    /// says, 30 s by default, because this node may have the last copy. A warning in the log says so after 3 s. Give the
    /// program that time, as with `docker stop --timeout 60`, or put a timeout around the call and drop the node.
    pub async fn shutdown(&self) {
        self.prepare_shutdown().await;
        self.end().await;
    }

    async fn prepare_shutdown(&self) {
        let prepare = async {
            if self.is_durable {
                return self.hand_over().await;
            }
            let mut leaving = std::pin::pin!(self.give_up_data());
            tokio::select! {
                biased;
                () = &mut leaving => return,
                () = self.explain_long_leave() => {}
            }
            leaving.await;
        };
        // No member takes anything from an expelled node.
        self.signals.expelled.run_until_cancelled(prepare).await;
    }

    /// Says after a while what a leaving node waits for.
    async fn explain_long_leave(&self) {
        tokio::time::sleep(SILENT_WAIT).await;
        let status = self.client().with_deadline(ANSWER_LIMIT).status(self.id()).await;
        let replicas = status.map_or_default(|status| status.replicas);
        let what = match (replicas.len(), replicas.iter().filter(|replica| !replica.has_quorum).count()) {
            (0, _) => "its shards and datasets to move to other nodes".to_owned(),
            (all, 0) => format!("other nodes to take over {}", counted(all, "replica")),
            (_, stuck) => format!(
                "missing members, without which it has no quorum for {}. It gives up on them after \
                 `NodeBuilder::replace_after`, 30 s by default",
                counted(stuck, "replica")
            ),
        };
        tracing::warn!(
            "this node is in memory, and has not ended yet: it waits for {what}. If it is killed now, data that only it \
             has is lost."
        );
    }

    /// Waits until the node's part in its swarm is over: an operator has run `roundtable stop`, `leave`, `remove` or `expel`
    /// for it, it is [locked out](crate::NodeEvent::LockedOut), or it has ended. Then end your work, and call [`Node::shutdown`]. `roundtable stop` waits for that.
    ///
    /// This catches no signals, and takes no [events](Node::events) from the program. Those say which of these it was.
    pub async fn shutdown_requested(&self) {
        tokio::select! {
            () = self.left() => {}
            () = self.signals.asked_to_stop.cancelled() => {}
            () = self.signals.expelled.cancelled() => {}
        }
    }

    /// Waits for Ctrl-C or SIGTERM, or [until the node's part is over](Node::shutdown_requested). Then it ends the node as
    /// [`Node::shutdown`] does: one with a data directory stops, and one in memory leaves. A second signal ends the wait
    /// for the other nodes. [`shutdown_signal`](crate::shutdown_signal) lists the signals of Windows.
    ///
    /// Once this has been awaited, those signals no longer end the process by themselves.
    ///
    /// ```no_run
    /// # async fn serve(_: roundtable_node::Client) {}
    /// # async fn example(node: roundtable_node::Node) -> std::io::Result<()> {
    /// tokio::spawn(serve(node.client().into()));
    /// node.leave_on_signal().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Work that holds locks or registered keys must end before the node does, or others wait for its leases. Then wait
    /// yourself:
    ///
    /// ```no_run
    /// # use roundtable_node as roundtable;
    /// # async fn lead(_: roundtable::Client) {}
    /// # async fn example(node: roundtable::Node) -> std::io::Result<()> {
    /// tokio::select! {
    ///     () = lead(node.client().into()) => {}
    ///     () = node.shutdown_requested() => {}
    ///     caught = roundtable::shutdown_signal() => caught?,
    /// }
    /// // The work has dropped its guards, and this finishes their releases.
    /// node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the process can't catch signals. The node goes on.
    ///
    /// With [`io::ErrorKind::PermissionDenied`] if the node was [locked out](crate::NodeEvent::LockedOut). It has ended.
    pub async fn leave_on_signal(&self) -> io::Result<()> {
        let mut signals = roundtable_net::stop_signals()?;
        let before_second = tokio::select! {
            () = self.shutdown_requested() => 1,
            _ = signals.next() => 0,
        };
        let mut second = signals.skip(before_second);
        tokio::select! {
            () = self.prepare_shutdown() => {}
            _ = second.next() => {}
        }
        self.end().await;
        if self.signals.is_locked_out.load(Ordering::Relaxed) {
            let why =
                "the swarm's secret has changed while this node was away. Start it again with a new ticket";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Ok(())
    }
}
