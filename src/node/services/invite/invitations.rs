//! The open invitations of a member: codes, their ends, and who may still try. Pure: time and randomness are arguments.
//!
//! **Each code is good for one attempt.** The first proof of its key that a guest shows, right or wrong, ends it.
//! After a wrong one the invitation gets a new code, with another number: who still types the old one spoils nothing.
//!
//! **Guesses.** One address may be wrong three times in ten minutes, and is then refused without an attempt. An
//! invitation ends after ten wrong codes from anywhere. So all guesses at the member, for one invitation, succeed with a
//! probability below 1 in 6,500. Guesses at a guest are not counted here: see `client/invite/guest.rs`.
//!
//! **Not prevented.** A machine that takes four addresses ends every invitation with ten wrong codes. In an IPv6 network,
//! all hosts count as one, so a host that guesses gets the others refused, too. A ticket needs no code.

use std::net::IpAddr;
use std::time::Duration;

use rand::{Rng, RngExt};

use roundtable_client::invite::exchange::Denial;
use roundtable_client::invite::{Code, MAX_INVITATIONS, MAX_NUMBER};
use roundtable_core::hidden::Hidden;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{InvitationState, InvitationView, InviteRequest};

/// How long an invitation is good.
const LIFETIME: Duration = Duration::from_secs(10 * 60);
/// An invitation closes when its inviter has not asked for this long, beyond the time that it asked to wait.
const ABANDONED: Duration = Duration::from_secs(15);
/// Wrong codes after which an invitation ends.
const MAX_WRONG: u32 = 10;
/// Wrong codes after which a host is refused.
const MAX_WRONG_OF_HOST: u32 = 3;
/// How long a wrong code counts.
const WRONG_LIFETIME: Duration = Duration::from_secs(10 * 60);
/// The most hosts whose wrong codes are remembered.
const MAX_HOSTS: usize = 1024;

/// A guest's host, to count its wrong codes, and for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) source: Option<IpAddr>,
    pub(super) name: String,
}

/// Why an invitation is not kept open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NotKept {
    /// Too many are open.
    TooMany,
    /// The inviter knows it, but it is no longer here.
    Forgotten,
}

#[derive(Debug, Default)]
pub(super) struct Invitations {
    by_id: VecMap<u128, Invitation>,
    /// Number of wrong codes of a host, and until when they count. At most [`MAX_HOSTS`].
    wrong: VecMap<Option<IpAddr>, (u32, Timestamp)>,
}

#[derive(Debug)]
struct Invitation {
    ticket: Hidden<String>,
    /// When it expires.
    until: Timestamp,
    /// When the invitation closes, unless the inviter asks again.
    asked_until: Timestamp,
    /// Number of the last question. An earlier one may be that of an inviter who is gone.
    questions: u64,
    wrong: u32,
    step: u64,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Open { code: Code, wrong_from: Option<String> },
    Ended(InvitationState),
}

impl Invitations {
    /// Keeps an invitation open for `wait` and a little longer, and opens it if its inviter knows no step of it yet.
    /// Returns the number of this question.
    pub(super) fn keep(
        &mut self,
        InviteRequest { id, ticket, known, .. }: &InviteRequest,
        wait: Duration,
        now: Timestamp,
        rng: &mut impl Rng,
    ) -> Result<u64, NotKept> {
        self.clean(now);
        if !self.by_id.contains_key(id) {
            // Don't reopen a forgotten invitation: its inviter would not notice that the code has changed.
            if *known > 0 {
                return Err(NotKept::Forgotten);
            }
            if self.by_id.len() >= MAX_INVITATIONS {
                // Ended ones only wait for their inviters to hear of it.
                let ended = self.by_id.iter().filter(|(_, invitation)| invitation.code().is_none());
                let oldest = ended.min_by_key(|(_, invitation)| invitation.asked_until).map(|(id, _)| *id);
                self.by_id.remove(&oldest.ok_or(NotKept::TooMany)?);
            }
            let code = self.new_code(rng);
            let invitation = Invitation {
                ticket: ticket.clone(),
                until: now + LIFETIME,
                asked_until: now,
                questions: 0,
                wrong: 0,
                step: 1,
                stage: Stage::Open { code, wrong_from: None },
            };
            self.by_id.insert(*id, invitation);
        }
        let invitation = self.by_id.get_mut(id).ok_or(NotKept::Forgotten)?;
        invitation.asked_until = now + wait + ABANDONED;
        invitation.questions += 1;
        Ok(invitation.questions)
    }

    /// The answer to a question. `None`: there is no news yet, beyond the step `known`.
    pub(super) fn news(
        &mut self,
        id: u128,
        question: u64,
        known: u64,
        now: Timestamp,
    ) -> Option<InvitationView> {
        self.clean(now);
        let invitation = self.by_id.get(&id)?;
        (invitation.step != known || invitation.questions != question).then(|| invitation.view(now))
    }

    /// The invitation as it is.
    pub(super) fn view(&mut self, id: u128, now: Timestamp) -> Option<InvitationView> {
        self.clean(now);
        Some(self.by_id.get(&id)?.view(now))
    }

    /// The code of the invitation with this number, for an exchange with a guest.
    pub(super) fn code(&mut self, number: u8, host: &Host, now: Timestamp) -> Result<(u128, Code), Denial> {
        self.clean(now);
        if self.wrong.get(&host.source).is_some_and(|(count, _)| *count >= MAX_WRONG_OF_HOST) {
            return Err(Denial::TooManyGuesses);
        }
        let codes = self.by_id.iter().filter_map(|(id, invitation)| Some((*id, invitation.code()?)));
        codes.into_iter().find(|(_, code)| code.number == number).ok_or(Denial::NoInvitation)
    }

    /// A guest has tried this code, and was right or wrong. Either way the code is void now. Returns the ticket.
    pub(super) fn tried(
        &mut self,
        (id, code): (u128, Code),
        right: Option<[&'static str; 2]>,
        host: &Host,
        now: Timestamp,
        rng: &mut impl Rng,
    ) -> Result<Hidden<String>, Denial> {
        self.clean(now);
        let new_code = self.new_code(rng);
        // Another guest may have tried it meanwhile.
        let is_tried = |invitation: &&mut Invitation| invitation.code() == Some(code);
        let invitation = self.by_id.get_mut(&id).filter(is_tried).ok_or(Denial::NoInvitation)?;
        invitation.step += 1;
        if let Some(words) = right {
            let host = host.name.clone();
            let words = words.join(" ");
            invitation.stage = Stage::Ended(InvitationState::Used { host, words });
            return Ok(invitation.ticket.clone());
        }
        invitation.wrong += 1;
        invitation.stage = if invitation.wrong < MAX_WRONG {
            Stage::Open { code: new_code, wrong_from: Some(host.name.clone()) }
        } else {
            Stage::Ended(InvitationState::Guessed { host: host.name.clone() })
        };
        self.note_wrong(host.source, now);
        Err(Denial::WrongCode)
    }

    fn note_wrong(&mut self, source: Option<IpAddr>, now: Timestamp) {
        if self.wrong.len() >= MAX_HOSTS
            && !self.wrong.contains_key(&source)
            && let Some(oldest) =
                self.wrong.iter().min_by_key(|(_, (_, until))| *until).map(|(host, _)| *host)
        {
            self.wrong.remove(&oldest);
        }
        let (count, until) = self.wrong.entry(source).or_insert((0, now));
        *count += 1;
        *until = now + WRONG_LIFETIME;
    }

    /// Removes what is over.
    fn clean(&mut self, now: Timestamp) {
        self.wrong.retain(|_, (_, until)| now < *until);
        self.by_id.retain(|_, invitation| now < invitation.asked_until);
        for invitation in self.by_id.values_mut() {
            if invitation.until <= now && invitation.code().is_some() {
                invitation.step += 1;
                invitation.stage = Stage::Ended(InvitationState::Expired);
            }
        }
    }

    /// A code with a number that no open invitation has.
    fn new_code(&self, rng: &mut impl Rng) -> Code {
        let taken: Vec<u8> =
            self.by_id.values().filter_map(Invitation::code).map(|code| code.number).collect();
        let free: Vec<u8> = (1..=MAX_NUMBER).filter(|number| !taken.contains(number)).collect();
        // Invariant: MAX_INVITATIONS < MAX_NUMBER.
        Code::random(free[rng.random_range(0..free.len())], rng)
    }
}

impl Invitation {
    /// The code, if a guest may still try it.
    fn code(&self) -> Option<Code> {
        match self.stage {
            Stage::Open { code, .. } => Some(code),
            Stage::Ended(_) => None,
        }
    }

    fn view(&self, now: Timestamp) -> InvitationView {
        let state = match &self.stage {
            Stage::Open { code, wrong_from } => InvitationState::Open {
                code: Hidden(code.to_string()),
                left_ms: u64::try_from(self.until.since(now).as_millis()).unwrap_or(u64::MAX),
                wrong_from: wrong_from.clone(),
            },
            Stage::Ended(state) => state.clone(),
        };
        InvitationView { step: self.step, state }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    const WAIT: Duration = Duration::from_secs(5);
    const RIGHT: Option<[&str; 2]> = Some(["tulip", "ocean"]);

    /// An inviter and its member.
    struct Scene {
        invitations: Invitations,
        rng: StdRng,
        now: Timestamp,
    }

    fn host(number: u8) -> Host {
        let source = IpAddr::from([10, 0, 0, number]);
        Host { source: Some(source), name: source.to_string() }
    }

    impl Scene {
        fn new() -> Self {
            let (invitations, rng) = (Invitations::default(), StdRng::seed_from_u64(7));
            Self { invitations, rng, now: Timestamp::ZERO }
        }

        fn keep(&mut self, id: u128, known: u64) -> Result<u64, NotKept> {
            let ticket = Hidden(format!("ticket {id}"));
            let request = InviteRequest { id, ticket, known, timeout_ms: 0 };
            self.invitations.keep(&request, WAIT, self.now, &mut self.rng)
        }

        fn ask(&mut self, id: u128) -> Option<InvitationState> {
            self.keep(id, 0).ok()?;
            Some(self.invitations.view(id, self.now)?.state)
        }

        /// The open code.
        fn code(&mut self, id: u128) -> Code {
            match self.ask(id) {
                Some(InvitationState::Open { code, .. }) => code.0.parse().unwrap(),
                other => panic!("{other:?}"),
            }
        }

        fn wait(&mut self, time: Duration) {
            self.now = self.now + time;
        }

        /// A guest has the words of this code, or doesn't.
        fn guest(&mut self, number: u8, right: bool, from: &Host) -> Result<Hidden<String>, Denial> {
            let found = self.invitations.code(number, from, self.now)?;
            self.invitations.tried(found, RIGHT.filter(|_| right), from, self.now, &mut self.rng)
        }
    }

    #[test]
    fn a_code_lets_one_guest_in() {
        let mut scene = Scene::new();
        let (code, other) = (scene.code(1), scene.code(2));
        assert_eq!(scene.guest(code.number, true, &host(1)), Ok(Hidden("ticket 1".to_owned())));
        let (host, words) = ("10.0.0.1".to_owned(), "tulip ocean".to_owned());
        assert_eq!(scene.ask(1), Some(InvitationState::Used { host, words }));
        assert_eq!(scene.guest(code.number, true, &self::host(1)), Err(Denial::NoInvitation));
        assert_eq!(scene.code(2), other);
    }

    #[test]
    fn a_wrong_code_makes_it_void_and_the_inviter_gets_another_one() {
        let mut scene = Scene::new();
        let code = scene.code(1);
        assert_eq!(scene.guest(code.number, false, &host(1)), Err(Denial::WrongCode));
        assert_eq!(scene.guest(code.number, true, &host(1)), Err(Denial::NoInvitation));
        let new = scene.code(1);
        assert_ne!(new.number, code.number);
        assert!(scene.guest(new.number, true, &host(1)).is_ok());
    }

    #[test]
    fn two_guests_at_once_try_one_code_only_once() {
        let mut scene = Scene::new();
        let number = scene.code(1).number;
        let found = scene.invitations.code(number, &host(1), scene.now).unwrap();
        let Scene { invitations, rng, now } = &mut scene;
        assert_eq!(invitations.tried(found, None, &host(1), *now, rng), Err(Denial::WrongCode));
        assert_eq!(invitations.tried(found, RIGHT, &host(2), *now, rng), Err(Denial::NoInvitation));
    }

    #[test]
    fn a_code_expires_and_so_does_an_invitation_without_an_inviter() {
        let mut scene = Scene::new();
        let number = scene.code(1).number;
        for _ in 0..59 {
            scene.wait(Duration::from_secs(10));
            assert_eq!(scene.code(1).number, number);
        }
        scene.wait(Duration::from_secs(10));
        assert_eq!(scene.guest(number, true, &host(1)), Err(Denial::NoInvitation));
        assert_eq!(scene.ask(1), Some(InvitationState::Expired));
        let number = scene.code(2).number;
        scene.wait(WAIT + ABANDONED);
        assert_eq!(scene.guest(number, true, &host(1)), Err(Denial::NoInvitation));
    }

    #[test]
    fn a_thousand_guesses_from_one_host_void_three_codes() {
        let mut scene = Scene::new();
        let mut denied = 0;
        for _ in 0..1000 {
            let number = scene.code(1).number;
            match scene.guest(number, false, &host(9)) {
                Err(Denial::TooManyGuesses) => denied += 1,
                Err(Denial::WrongCode) => {}
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(denied, 997);
        // The honest guest gets in, and later the other one may try again.
        let number = scene.code(1).number;
        assert!(scene.guest(number, true, &host(1)).is_ok());
        scene.wait(WRONG_LIFETIME);
        let number = scene.code(2).number;
        assert_eq!(scene.guest(number, false, &host(9)), Err(Denial::WrongCode));
    }

    #[test]
    fn an_invitation_ends_when_many_hosts_guess() {
        let mut scene = Scene::new();
        for guess in 0..10 {
            let number = scene.code(1).number;
            assert_eq!(scene.guest(number, false, &host(guess)), Err(Denial::WrongCode));
        }
        assert_eq!(scene.ask(1), Some(InvitationState::Guessed { host: "10.0.0.9".to_owned() }));
    }

    #[test]
    fn many_machines_come_in_one_after_the_other() {
        let mut scene = Scene::new();
        for id in 0..20 {
            let number = scene.code(id).number;
            assert!(scene.guest(number, true, &host(1)).is_ok());
            assert!(matches!(scene.ask(id), Some(InvitationState::Used { .. })));
        }
    }

    #[test]
    fn a_node_has_few_invitations_and_remembers_few_hosts() {
        let mut scene = Scene::new();
        for id in 0..16 {
            scene.code(id);
        }
        assert_eq!(scene.keep(16, 0), Err(NotKept::TooMany));
        scene.wait(WAIT + ABANDONED);
        scene.code(16);
        for number in 0..2000_u32 {
            scene.invitations.note_wrong(Some(IpAddr::from(number.to_be_bytes())), scene.now);
        }
        assert_eq!(scene.invitations.wrong.len(), MAX_HOSTS);
    }

    #[test]
    fn a_question_waits_for_news() {
        let mut scene = Scene::new();
        let first = scene.keep(1, 0).unwrap();
        let step = scene.invitations.news(1, first, 0, scene.now).unwrap().step;
        assert_eq!(scene.invitations.news(1, first, step, scene.now), None);
        // A later question ends the first one.
        let second = scene.keep(1, step).unwrap();
        assert!(scene.invitations.news(1, first, step, scene.now).is_some());
        assert_eq!(scene.invitations.news(1, second, step, scene.now), None);
    }

    #[test]
    fn an_inviter_that_was_away_for_too_long_gets_no_other_code_unnoticed() {
        let mut scene = Scene::new();
        let number = scene.code(1).number;
        assert!(scene.guest(number, true, &host(1)).is_ok());
        scene.wait(WAIT + ABANDONED);
        assert_eq!(scene.keep(1, 1), Err(NotKept::Forgotten));
        assert_eq!(scene.invitations.view(1, scene.now), None);
    }
}
