//! Says once, and in our words, that an interface refuses multicast.
//!
//! libp2p logs an error for each packet of multicast DNS that it can't send. Beside a VPN, that is each question and
//! each response, for as long as the node runs.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Mutex;

use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;

use roundtable_core::sync::lock;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};

const TARGET: &str = "libp2p_mdns::behaviour::iface";
/// libp2p's message, before the system's reason.
const MESSAGE: &str = "error sending packet on iface address ";
/// The most addresses that get a line.
const MAX_ADDRESSES: usize = 256;

/// Replaces libp2p's errors by one warning for each address.
#[derive(Debug, Default)]
pub(super) struct RefusedMulticast {
    shows_errors: bool,
    reported: Mutex<BTreeSet<String>>,
}

impl RefusedMulticast {
    /// libp2p's errors stay if the user's `filter` names that library, or asks for debug output.
    pub(super) fn beside(filter: &Targets) -> Self {
        let is_named = filter.iter().any(|(target, _)| TARGET.starts_with(target));
        Self { shows_errors: is_named || filter.would_enable(TARGET, &Level::DEBUG), ..Self::default() }
    }

    fn is_news(&self, address: &str) -> bool {
        let mut reported = lock(&self.reported);
        reported.len() < MAX_ADDRESSES && reported.insert(address.to_owned())
    }
}

impl<S: Subscriber> Layer<S> for RefusedMulticast {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if event.metadata().target() != TARGET || *event.metadata().level() != Level::ERROR {
            return true;
        }
        let mut fields = Fields::default();
        event.record(&mut fields);
        let Fields { address, message } = fields;
        let Some(reason) = message.strip_prefix(MESSAGE) else { return true };
        if self.is_news(&address) {
            tracing::warn!(
                "the interface with the address {address} refuses multicast: {reason}. That is usual for a VPN. Nodes on \
                 its network can't find this one by themselves, and need --join."
            );
        }
        self.shows_errors
    }
}

#[derive(Default)]
struct Fields {
    address: String,
    message: String,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "address" => self.address = format!("{value:?}"),
            "message" => self.message = format!("{value:?}"),
            _ => {}
        }
    }
}

#[cfg(test)]
#[test]
fn only_the_errors_of_sending_are_hidden_and_a_filter_can_show_them() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tracing::{error, subscriber::with_default};
    use tracing_subscriber::layer::SubscriberExt as _;

    struct Errors(Arc<AtomicUsize>);

    impl<S: Subscriber> Layer<S> for Errors {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            self.0.fetch_add(usize::from(event.metadata().target() == TARGET), Ordering::Relaxed);
        }
    }

    for (filter, expected) in
        [("warn", 1), ("info,roundtable=debug", 1), ("debug", 2), ("libp2p_mdns=error", 2)]
    {
        let count = Arc::default();
        let refusals = RefusedMulticast::beside(&filter.parse().unwrap());
        with_default(tracing_subscriber::registry().with(Errors(Arc::clone(&count))).with(refusals), || {
            error!(target: TARGET, address = "10.9.0.1", "{MESSAGE}not permitted");
            error!(target: TARGET, "failed reading datagram");
        });
        assert_eq!(count.load(Ordering::Relaxed), expected, "{filter}");
    }
}
