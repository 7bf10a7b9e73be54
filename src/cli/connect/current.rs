//! The *current* swarm of an account: the one that commands use if they name none.
//!
//! It is the first swarm that has data, a service or a login on the account, and it changes only at these events:
//!
//! | event | the current swarm |
//! |---|---|
//! | `login --use` or `login --switch` | changes |
//! | `login` or `service install` | changes if it has no service, running node or data here; otherwise `login` fails |
//! | a node replaces it: `--new` has set its data aside, or it has dissolved | changes |
//! | nothing of it is left here, and a new swarm gets a data directory | changes, as far as [`Succession`] allows |
//! | any other start or end of a node, or a missing directory | stays |
//! | its last node here leaves, or its login or service is removed | lapses, if nothing else of it is here |

use std::io;

use super::known::{Known, Swarm};
use super::saved::Saved;
use crate::output::render::note;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_core::id::SwarmId;

/// How a swarm has come to an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// A node has entered it, perhaps in the place of another swarm.
    Node { replaces: Option<SwarmId>, succession: Succession },
    /// By `login` or `service install`.
    Request,
}

/// Whether a node's swarm takes the place of a current swarm of which nothing is left on the account. A disk that is only
/// unmounted looks the same as deleted data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Succession {
    /// The node's swarm had data here before, or a directory that can't be read may be that of the current swarm.
    Never,
    /// Unless the current swarm was on a network. It may then still serve, and grant the same locks.
    IfLocal,
    /// The user has asked for another swarm, with `--new`, `--join` or `--take-over`.
    Always,
}

/// The only item, if there is exactly one.
fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

impl Known {
    /// The current swarm. An earlier version may not have saved it, or only its name.
    pub(crate) fn current(&self) -> Option<&Swarm> {
        let established = || self.swarms.iter().filter(|swarm| self.is_established(swarm));
        match &self.saved {
            None => only(established()).or_else(|| only(established().filter(|it| it.name == DEFAULT_SWARM))),
            Some(Saved { swarm: Some(id), .. }) => self.with_id(*id),
            Some(Saved { name, swarm: None, .. }) => {
                let called = || self.swarms.iter().filter(|swarm| swarm.name == *name && !swarm.needs_name());
                let of_service = called().find(|swarm| swarm.live_service().is_some());
                of_service
                    .or_else(|| only(established().filter(|it| it.name == *name)))
                    .or_else(|| only(called()))
            }
        }
    }

    /// Whether a swarm has a directory, a service or a login here. A separate runtime directory, such as that of a test,
    /// has only the logins that were made or chosen in it.
    pub(super) fn is_established(&self, swarm: &Swarm) -> bool {
        let has_login = swarm.login.is_some() && !swarm.is_aside && self.apart.is_none();
        swarm.is_on_disk || swarm.live_service().is_some() || has_login
    }

    /// Whether the user has chosen the current swarm with `login --use`.
    pub(crate) fn is_fixed(&self) -> bool {
        self.saved.as_ref().is_some_and(|saved| saved.is_fixed)
    }

    /// Whether a command that names no swarm means the current one, even while the `other` one runs.
    pub(super) fn is_chosen_over(&self, other: &Swarm) -> bool {
        self.is_inherited || self.chosen_over().is_some_and(|keys| keys.contains(&other.key()))
    }

    /// The keys of the swarms that were known when the user chose the current one. `None`: the user has not chosen it.
    /// Version 0.2.0 didn't save them, so all count that can't be a test in memory.
    fn chosen_over(&self) -> Option<Vec<Option<SwarmId>>> {
        let saved = self.saved.as_ref().filter(|saved| saved.is_fixed)?;
        let established =
            || self.swarms.iter().filter(|it| self.is_established(it)).map(Swarm::key).collect();
        Some(saved.chosen_over.clone().unwrap_or_else(established))
    }

    /// Whether `ours` takes the place of a `current` swarm that is gone.
    fn succeeds(&self, ours: &Swarm, current: &Swarm, succession: Succession) -> bool {
        let was_local = self.saved.as_ref().is_some_and(|saved| saved.is_on_network == Some(false));
        let is_allowed = succession == Succession::Always || (succession == Succession::IfLocal && was_local);
        is_allowed && ours.is_on_disk && current.is_gone() && self.damage.is_none()
    }

    /// The choice after `ours` has arrived; `None`: there is none to save.
    pub(super) fn choice_after(&self, ours: &Swarm, arrival: Arrival) -> Option<Saved> {
        let (chosen, chosen_over) = match (self.current(), arrival) {
            (Some(current), Arrival::Node { replaces: Some(id), .. }) if current.id == Some(id) => {
                (ours, self.chosen_over())
            }
            (Some(current), Arrival::Node { succession, .. }) if self.succeeds(ours, current, succession) => {
                (ours, self.chosen_over().filter(|_| ours.name == current.name))
            }
            (Some(current), Arrival::Request) if current != ours && current.is_vacant() => (ours, None),
            (Some(current), _) => (current, self.chosen_over()),
            (None, Arrival::Request) => (ours, None),
            (None, Arrival::Node { .. }) if self.saved.is_none() && self.is_established(ours) => (ours, None),
            (None, Arrival::Node { .. }) => return None,
        };
        Some(self.to_save(chosen, chosen_over))
    }

    /// A swarm in memory has a new id after a restart. So it is saved by its name, unless that could mean another swarm.
    pub(super) fn to_save(&self, swarm: &Swarm, chosen_over: Option<Vec<Option<SwarmId>>>) -> Saved {
        let is_by_name = match swarm.live_service() {
            Some(service) => service.directory.is_none(),
            None => {
                swarm.login.is_none()
                    && !swarm.is_on_disk
                    && !swarm.nodes.is_empty()
                    && self.saved.as_ref().is_none_or(|saved| saved.swarm != swarm.id)
                    && self.called(&swarm.name).len() == 1
            }
        };
        let was_on_network = self.saved.as_ref().filter(|_| self.current() == Some(swarm));
        let is_on_network = match was_on_network.and_then(|saved| saved.is_on_network) {
            known if swarm.is_gone() => known,
            known => Some(known == Some(true) || swarm.is_on_network),
        };
        Saved {
            name: swarm.name.clone(),
            swarm: swarm.id.filter(|_| !is_by_name),
            is_fixed: chosen_over.is_some(),
            chosen_over,
            is_on_network,
        }
    }

    /// Saves the current swarm before another one arrives, so that it stays the current one.
    pub(crate) fn pin(&self) {
        // The arrival saves it again, and reports a failure.
        drop(self.save(self.current().map(|current| self.to_save(current, self.chosen_over()))));
    }

    /// Saves the choice that follows from the arrival of `ours`. Returns what to tell the user if that is another swarm, or
    /// if a node has replaced the current one.
    pub(crate) fn arrive(&self, ours: &Swarm, arrival: Arrival) -> io::Result<Option<String>> {
        let choice = self.choice_after(ours, arrival);
        let after = Self { saved: choice.clone().or(self.saved.clone()), ..self.clone() };
        self.save(choice)?;
        let Some(current) = after.current().filter(|current| *current != ours) else {
            let replaced =
                self.current().filter(|it| *it != ours && it.is_gone() && arrival != Arrival::Request);
            return Ok(replaced.map(|replaced| {
                format!("this is now the current swarm, in place of {}", replaced.described())
            }));
        };
        let unmounted = if current.is_gone() { ", whose disk may only be unmounted" } else { "" };
        let theirs = current.described() + unmounted;
        let switch = format!("To switch to the swarm {}, run {}.", ours.described(), self.how_to_use(ours));
        Ok(Some(if after.meant(None, None).is_ok() {
            format!(
                "the current swarm is still {theirs}. Commands use it unless --swarm or ROUNDTABLE_SWARM names \
                 another. {switch}"
            )
        } else {
            format!(
                "the current swarm is {theirs}, so commands that name no swarm fail while a node of another swarm `default` runs. {switch}"
            )
        }))
    }

    /// [`Known::arrive`] for a node, which serves even if the choice can't be saved.
    pub(crate) fn note_arrival(&self, ours: &Swarm, arrival: Arrival) -> Option<String> {
        self.arrive(ours, arrival).unwrap_or_else(|error| {
            let is_needed = self.swarms.len() > 1;
            is_needed.then(|| {
                format!("WARNING: the current swarm is not saved ({error}). Give --swarm to each command.")
            })
        })
    }

    /// Makes a swarm the current one, as `login --use` does.
    pub(crate) fn choose(&self, swarm: &Swarm) -> io::Result<()> {
        self.save(Some(self.to_save(swarm, Some(self.swarms.iter().map(Swarm::key).collect()))))
    }

    /// Whether the saved choice is a swarm that the user has given up, and of which nothing is left here.
    pub(super) fn has_lapsed(&self, name: &str, id: Option<SwarmId>) -> bool {
        let is_it = |saved: &Saved| saved.name == name && saved.swarm.is_none_or(|saved| Some(saved) == id);
        let is_left = |swarm: &Swarm| {
            !swarm.directories.is_empty() || swarm.live_service().is_some() || swarm.login.is_some()
        };
        self.saved.as_ref().is_some_and(is_it) && !self.current().is_some_and(is_left)
    }

    /// The user has given up a node, a login or a service of this swarm.
    pub(crate) fn give_up(&self, name: &str, id: Option<SwarmId>) {
        if self.has_lapsed(name, id)
            && let Err(error) = Saved::write(None, self.apart.as_deref(), None)
        {
            note(&format!(
                "WARNING: that swarm is still the current one ({error}). Give --swarm to each command."
            ));
        }
    }

    fn save(&self, choice: Option<Saved>) -> io::Result<()> {
        if choice.is_none() || choice == self.saved {
            return Ok(());
        }
        Saved::write(choice, self.apart.as_deref(), self.last_login.as_ref())
    }
}
