//! Members and guests over real connections, on loopback.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::*;
use roundtable_client::invite::{Admission, Code, RedeemError, redeem};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::{
    GuestStream, Guests, Identity, Inbound, LinkInfo, Net, NetConfig, PortPolicy, Responder, Unhandled, visit,
};
use roundtable_wire::{InvitationState, InvitationView, InviteRequest, Response};

/// Only a failing test waits that long.
const LIMIT: Duration = Duration::from_secs(60);

/// A member has no links here.
struct NoLinks;

impl Inbound for NoLinks {
    fn link_up(&self, link: &LinkInfo) {
        panic!("a guest has a link: {link:?}");
    }

    fn link_down(&self, _: NodeId, _: &str) {}

    fn request(&self, _: NodeId, _: Bytes, _: Responder, _: Unhandled) {}

    fn message(&self, _: NodeId, _: Bytes, _: Unhandled) {}
}

/// Listens for guests; returns its address.
async fn listening(guests: Arc<dyn Guests>) -> (Net, String) {
    let config = NetConfig {
        listen: vec!["127.0.0.1".to_owned()],
        port: PortPolicy::Exact(0),
        guests: Some(guests),
        ..NetConfig::new(Identity::generate(), "test")
    };
    let (net, _) = Net::start(config, Arc::new(NoLinks)).await.unwrap();
    let address = net.listen_addresses().remove(0);
    (net, address)
}

async fn member() -> (Arc<InvitationService>, Net, String) {
    let service = Arc::new(InvitationService::default());
    service.set_swarm("test", Some(SwarmId(7)));
    let (net, address) = listening(Arc::clone(&service) as _).await;
    (service, net, address)
}

/// What has become of the invitation.
async fn look(service: &InvitationService) -> InvitationState {
    let request = InviteRequest { id: 1, ticket: Hidden("rt1ticket".to_owned()), known: 0, timeout_ms: 0 };
    match service.ask(request).await {
        Response::Invitation(view) => view.state,
        other => panic!("{other:?}"),
    }
}

async fn code(service: &InvitationService) -> Code {
    match look(service).await {
        InvitationState::Open { code, .. } => code.0.parse().unwrap(),
        other => panic!("{other:?}"),
    }
}

/// A code for the same invitation with other words.
fn wrong(code: Code) -> Code {
    let wrong = [format!("{}-tiger-tulip", code.number), format!("{}-ocean-lemon", code.number)];
    wrong.map(|text| text.parse().unwrap()).into_iter().find(|wrong| *wrong != code).unwrap()
}

#[tokio::test]
async fn a_guest_gets_the_ticket_for_the_code_once() {
    let (service, _net, address) = member().await;
    let code = code(&service).await;
    let addresses = [address];
    let admission = redeem(code, &addresses, LIMIT).await.unwrap();
    assert_eq!(admission.ticket.0, "rt1ticket");
    let Admission { host, words, .. } = admission;
    assert_eq!(look(&service).await, InvitationState::Used { host, words });
    let again = redeem(code, &addresses, Duration::from_secs(1)).await;
    assert!(matches!(again, Err(RedeemError::NotFound { asked: 1, .. })), "{again:?}");
}

#[tokio::test]
async fn a_wrong_code_is_void_and_the_new_one_is_good() {
    let (service, _net, address) = member().await;
    let addresses = [address];
    let first = code(&service).await;
    let failed = redeem(wrong(first), &addresses, LIMIT).await;
    assert!(matches!(failed, Err(RedeemError::WrongCode)), "{failed:?}");
    let InvitationState::Open { wrong_from, .. } = look(&service).await else { panic!("it is closed") };
    assert_eq!(wrong_from.as_deref(), Some("127.0.0.1"));
    let second = code(&service).await;
    assert_ne!(first, second);
    assert!(redeem(second, &addresses, LIMIT).await.is_ok());
}

#[tokio::test]
async fn a_host_that_guesses_is_refused_and_voids_no_more_codes() {
    let (service, _net, address) = member().await;
    let addresses = [address];
    for _ in 0..3 {
        let failed = redeem(wrong(code(&service).await), &addresses, LIMIT).await;
        assert!(matches!(failed, Err(RedeemError::WrongCode)), "{failed:?}");
    }
    let last = code(&service).await;
    for _ in 0..30 {
        let failed = redeem(wrong(last), &addresses, LIMIT).await;
        assert!(matches!(failed, Err(RedeemError::TooManyGuesses)), "{failed:?}");
    }
    assert_eq!(code(&service).await, last);
}

#[tokio::test]
async fn a_restarted_member_says_that_an_invitation_is_gone() {
    let service = InvitationService::default();
    let request = InviteRequest { id: 1, ticket: Hidden("rt1ticket".to_owned()), known: 1, timeout_ms: 0 };
    let gone = InvitationView { step: 2, state: InvitationState::Forgotten };
    assert_eq!(service.ask(request).await, Response::Invitation(gone));
}

/// Pretends to be the member to a guest, and to be the guest to the member.
#[derive(Debug)]
struct Middle {
    identity: Identity,
    member: String,
}

impl Guests for Middle {
    fn receive(self: Arc<Self>, mut guest: GuestStream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut member = visit(&self.identity, &self.member).await.unwrap();
            while let Ok(message) = guest.receive().await {
                member.send(&message).await.unwrap();
                let Ok(answer) = member.receive().await else { return };
                assert!(!answer.windows(9).any(|part| part == b"rt1ticket"), "it has the ticket");
                guest.send(&answer).await.unwrap();
            }
        })
    }
}

#[tokio::test]
async fn somebody_in_the_middle_who_passes_everything_on_gets_nothing() {
    let (service, _net, member) = member().await;
    let middle = Middle { identity: Identity::generate(), member };
    let (_middle, address) = listening(Arc::new(middle)).await;
    let code = code(&service).await;
    let failed = redeem(code, &[address], LIMIT).await;
    assert!(matches!(failed, Err(RedeemError::WrongCode)), "{failed:?}");
    assert!(matches!(look(&service).await, InvitationState::Open { wrong_from: Some(_), .. }));
}

#[tokio::test]
async fn a_guest_that_breaks_off_or_sends_garbage_spoils_nothing() {
    let (service, _net, address) = member().await;
    let first = code(&service).await;
    let identity = Identity::generate();
    for message in [vec![], vec![0xff; 8000], vec![1, first.number, 0]] {
        let mut guest = visit(&identity, &address).await.unwrap();
        guest.send(&message).await.unwrap();
        assert!(guest.receive().await.is_err(), "it answers {message:?}");
    }
    let mut silent = visit(&identity, &address).await.unwrap();
    assert!(silent.send(&vec![0; 70_000]).await.is_err());
    assert_eq!(code(&service).await, first);
    assert!(redeem(first, &[address], LIMIT).await.is_ok(), "a silent guest keeps nobody out");
}
