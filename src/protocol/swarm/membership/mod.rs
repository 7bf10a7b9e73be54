//! Tracks who the other members are, where they run, and how well this node reaches them.

pub(crate) mod hosts;
pub(crate) mod links;
pub(crate) mod members;
pub(crate) mod metadata;
pub(crate) mod news;
pub(crate) mod past;
pub(crate) mod peers;
pub(crate) mod profiles;
pub(crate) mod successors;
