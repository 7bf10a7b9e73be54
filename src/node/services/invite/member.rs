//! The member's part: it keeps invitations for inviters, and talks to guests.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::TaskTracker;

use super::invitations::{Host, Invitations, NotKept};
use roundtable_client::invite::exchange::{Denial, Ends, Exchange, FromGuest, FromMember};
use roundtable_core::codec::{decode, encode};
use roundtable_core::id::SwarmId;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;
use roundtable_net::future::boxed;
use roundtable_net::{GuestStream, Guests};
use roundtable_wire::{InvitationState, InvitationView, InviteRequest, MAX_WAIT_MS, Refusal, Response};

/// How long a guest may take.
const GUEST_LIMIT: Duration = Duration::from_secs(10);
/// Longest ticket that a guest gets, in bytes.
const MAX_TICKET_BYTES: usize = 4096;

/// The invitations of a member.
#[derive(Debug)]
pub(crate) struct InvitationService {
    /// The member's swarm and its name, once it is in one.
    swarm: Mutex<Option<(String, SwarmId)>>,
    invitations: Mutex<Invitations>,
    /// Wakes the inviters that wait for news.
    changed: watch::Sender<()>,
    tasks: TaskTracker,
}

impl Default for InvitationService {
    fn default() -> Self {
        Self {
            swarm: Mutex::default(),
            invitations: Mutex::default(),
            changed: watch::Sender::new(()),
            tasks: TaskTracker::new(),
        }
    }
}

impl InvitationService {
    /// The member has entered a swarm of this name, or is in none.
    pub(crate) fn set_swarm(&self, name: &str, swarm: Option<SwarmId>) {
        *lock(&self.swarm) = swarm.map(|swarm| (name.to_owned(), swarm));
    }

    /// Answers a peer's request in the background.
    pub(crate) fn serve(
        self: &Arc<Self>,
        request: InviteRequest,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        let service = Arc::clone(self);
        // At most one for each open invitation: a new request ends the one before it.
        self.tasks.spawn(boxed(async move { respond(service.ask(request).await) }));
    }

    /// Answers a request when there is news, or its time is over.
    pub(crate) async fn ask(&self, request: InviteRequest) -> Response {
        let InviteRequest { id, known, timeout_ms, .. } = request;
        if request.ticket.0.len() > MAX_TICKET_BYTES {
            let why = format!("a ticket has at most {MAX_TICKET_BYTES} bytes");
            return Response::Refused(Refusal::BadRequest(why));
        }
        let wait = Duration::from_millis(u64::from(timeout_ms.min(MAX_WAIT_MS)));
        let mut changes = self.changed.subscribe();
        let step = known.saturating_add(1);
        let forgotten = InvitationView { step, state: InvitationState::Forgotten };
        let kept = lock(&self.invitations).keep(&request, wait, Clock.now(), &mut rand::rng());
        let question = match kept {
            Ok(question) => question,
            Err(NotKept::TooMany) => return Response::Refused(Refusal::Overloaded),
            Err(NotKept::Forgotten) => return Response::Invitation(forgotten),
        };
        self.changed.send_replace(());
        let until = Instant::now() + wait;
        loop {
            let view = lock(&self.invitations).news(id, question, known, Clock.now());
            if let Some(view) = view {
                return Response::Invitation(view);
            }
            if !matches!(timeout_at(until, changes.changed()).await, Ok(Ok(()))) {
                let view = lock(&self.invitations).view(id, Clock.now());
                return Response::Invitation(view.unwrap_or(forgotten));
            }
        }
    }

    async fn talk(&self, guest: &mut GuestStream) -> io::Result<()> {
        match hear(guest).await? {
            FromGuest::Find { name } => {
                let ours = lock(&self.swarm).clone();
                let swarm = ours.filter(|(ours, _)| *ours == name).map(|(_, swarm)| swarm);
                say(guest, &FromMember::Swarm(swarm)).await
            }
            FromGuest::Begin { number, element } => {
                let answer = match self.admit(guest, number, &element).await? {
                    Ok(welcome) => welcome,
                    Err(denial) => FromMember::Refused(denial),
                };
                say(guest, &answer).await
            }
            FromGuest::Prove { .. } => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Lets a guest try the code of an invitation.
    async fn admit(
        &self,
        guest: &mut GuestStream,
        number: u8,
        element: &[u8],
    ) -> io::Result<Result<FromMember, Denial>> {
        let host = Host { source: guest.source, name: guest.host.clone() };
        let found = match lock(&self.invitations).code(number, &host, Clock.now()) {
            Ok(found) => found,
            Err(denial) => return Ok(Err(denial)),
        };
        let (exchange, ours) = Exchange::member(found.1, Ends { guest: guest.them, member: guest.us });
        let key = exchange.finish(element).ok_or(io::ErrorKind::InvalidData)?;
        say(guest, &FromMember::Element(ours)).await?;
        // A guest that ends here has learned nothing about the code.
        let FromGuest::Prove { proof } = hear(guest).await? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let right = key.is_guest(&proof).then(|| key.words());
        let tried = lock(&self.invitations).tried(found, right, &host, Clock.now(), &mut rand::rng());
        self.changed.send_replace(());
        Ok(tried.map(|ticket| FromMember::Welcome { proof: key.prove_member(&ticket), ticket }))
    }
}

impl Guests for InvitationService {
    fn receive(self: Arc<Self>, mut guest: GuestStream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            match timeout(GUEST_LIMIT, self.talk(&mut guest)).await {
                Ok(Ok(())) => guest.close().await,
                Ok(Err(error)) => tracing::debug!(?guest, %error, "a guest has gone"),
                Err(_) => tracing::debug!(?guest, "a guest took too long"),
            }
        })
    }
}

async fn hear(guest: &mut GuestStream) -> io::Result<FromGuest> {
    decode(&guest.receive().await?).map_err(io::Error::other)
}

async fn say(guest: &mut GuestStream, message: &FromMember) -> io::Result<()> {
    guest.send(&encode(message)).await
}
