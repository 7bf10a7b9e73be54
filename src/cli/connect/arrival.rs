//! What becomes of the current swarm when a node enters a swarm on this machine.
//!
//! Commands use the swarm of a plain `up`, so it becomes the current one, and stays that when its node is down. Any other
//! node leaves the current swarm as it is, and so does a plain one beside a login or a service.
//!
//! Either way the choice is saved, so that it doesn't depend on which nodes run.

use super::known::{Known, Swarm};
use crate::output::advice::quoted;
use crate::output::render::note;
use roundtable_client::connection::DEFAULT_SWARM;

/// How a node was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Up,
    Install,
    /// By systemd, or for a swarm with a certain id.
    Aside,
}

/// Saves the current swarm after a node has entered `ours`, and says what the user must know. `before` was current before
/// the node's start.
pub(crate) fn arrive(known: &Known, before: Option<&Swarm>, ours: &Swarm, start: Start) {
    let Some((chosen, news)) = settled(known, before, ours, start) else { return };
    if let Err(error) = known.save(chosen, known.is_fixed()) {
        note(&format!("WARNING: the current swarm is not saved ({error}). Give --swarm to each command."));
    } else if let Some(news) = news {
        note(&news);
    }
}

/// The swarm that is current from now on, and what to say of it. `None`: there is nothing to choose.
pub(super) fn settled<'a>(
    known: &'a Known,
    before: Option<&Swarm>,
    ours: &'a Swarm,
    start: Start,
) -> Option<(&'a Swarm, Option<String>)> {
    // A swarm that is no longer listed was set aside, or had no id yet.
    let listed = before.and_then(|old| known.swarms.iter().find(|it| it.name == old.name && it.id == old.id));
    let listed =
        listed.filter(|old| known.saved.as_ref().is_none_or(|it| it.swarm.is_none() && it.name == old.name));
    let current = listed.or_else(|| known.current()).filter(|_| known.swarms.len() > 1)?;
    let theirs = current.described();
    let back = known.how_to_use(current);
    let is_at_work = current.live_service().is_some()
        || (current.login.is_some() && !current.is_elsewhere() && !ours.is_joined)
        || (current.name == DEFAULT_SWARM
            && current.has_lasting_node()
            && (current.is_joined || !ours.is_joined));
    let takes_over = match start {
        _ if known.is_fixed() => false,
        Start::Up => ours.name == DEFAULT_SWARM && !is_at_work,
        Start::Install => ours.name == DEFAULT_SWARM || current.is_ended_trial(),
        Start::Aside => false,
    };
    Some(if current == ours {
        (ours, None)
    } else if current.name == ours.name && current.is_gone() {
        (
            ours,
            Some(format!(
                "from now on, commands use the swarm of this node: no other is left here of {theirs}"
            )),
        )
    } else if takes_over && start == Start::Up && current.is_elsewhere() && !ours.is_joined {
        let news = format!(
            "WARNING: this node has a swarm of its own, and not your login to {theirs}. Commands use this node while \
             it runs. To keep them with the login, run {back}.\n\
             For the login's swarm, `roundtable serve --redis --swarm {}` opens a Redis port, and `roundtable up --join \
             CODE` adds a node.",
            quoted(&known.option_for(current))
        );
        (current, Some(news))
    } else if start == Start::Up
        && ours.name == DEFAULT_SWARM
        && current.is_named_service()
        && !known.is_fixed()
    {
        let news = format!(
            "while this node runs, it gets the commands of the terminal or script that has started it. All others stay \
             with the swarm {theirs}, unless they give --swarm."
        );
        (current, Some(news))
    } else if takes_over {
        let news = format!(
            "WARNING: from now on, commands use the swarm of this node, and not {theirs}. {back} switches back."
        );
        (ours, Some(news))
    } else {
        let news = format!(
            "commands without --swarm stay with the swarm {theirs}. {} switches to that of this node.",
            known.how_to_use(ours)
        );
        (current, Some(news).filter(|_| start != Start::Aside))
    })
}

/// The swarm that stays current after a login to one of this name: that of this machine's node or service.
pub(crate) fn stays_at_login<'a>(before: &'a Known, name: &str) -> Option<&'a Swarm> {
    before.current().filter(|current| {
        [DEFAULT_SWARM, name].contains(&current.name.as_str())
            && (current.has_lasting_node() || current.live_service().is_some())
    })
}
