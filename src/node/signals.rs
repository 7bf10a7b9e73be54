//! Ends a node in an orderly way when its process is asked to end.

use std::io;

use futures::{Stream, StreamExt as _, stream};

use super::Node;

impl Node {
    /// Waits for Ctrl-C or SIGTERM, and then ends the node without harm to its swarm. A node in memory
    /// [leaves](Node::leave). One with a data directory [stops](Node::stop), and can return with its data. A second
    /// signal ends the wait for the other nodes. It also returns if the node ends for another reason.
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
    /// Work that holds locks or registered keys must end before the node does, or others wait for its leases. Then wait for
    /// the signal yourself:
    ///
    /// ```no_run
    /// # use roundtable_node as roundtable;
    /// # async fn lead(_: roundtable::Client) {}
    /// # async fn example(node: roundtable::Node) -> std::io::Result<()> {
    /// tokio::select! {
    ///     () = lead(node.client().into()) => {}
    ///     caught = roundtable::shutdown_signal() => caught?,
    /// }
    /// // The work has dropped its guards, and this finishes their releases. With a data directory, call `stop`.
    /// node.leave().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the process can't catch signals. The node goes on.
    pub async fn leave_on_signal(&self) -> io::Result<()> {
        let mut signals = catch()?;
        let orderly_end = async { if self.is_durable { self.stop().await } else { self.leave().await } };
        tokio::select! {
            () = self.left() => {}
            _ = signals.next() => tokio::select! {
                () = orderly_end => {}
                _ = signals.next() => {}
            },
        }
        self.end().await;
        Ok(())
    }
}

/// Catches the signals from now on.
fn catch() -> io::Result<impl Stream<Item = ()> + Unpin> {
    use tokio::signal::unix::{SignalKind, signal};
    let stream = |kind| signal(kind).map(|mut caught| stream::poll_fn(move |cx| caught.poll_recv(cx)));
    Ok(stream::select(stream(SignalKind::interrupt())?, stream(SignalKind::terminate())?))
}
