//! Stories that each have a swarm and a property of their own. Those with a fixed course are in `src/sim/tests`.
//!
//! - `absences`: one member dies, boots late or hangs;
//! - `accidents`: nodes are destroyed in the middle of a change;
//! - `copies`: a restored copy runs beside its original, through outages of both;
//! - `early_clients`: applications start before the swarm grows, stay quiet, and cancel their calls;
//! - `generations`: holders of locks outlive recoveries, restores and restarts in memory;
//! - `half_there`: members lose packets, stutter or are far, and the others must serve as fast as without them;
//! - `moments`: atomic scans run beside transactions, through failovers and a growth;
//! - `outages`: whole machines and zones stop, whenever the health report allows it;
//! - `overlay`: a switch reboots, a disk is rolled back, a laptop wakes, and all lists must come to equal the truth;
//! - `overload`: a greedy client writes more than network or disk can take, and the others must not suffer;
//! - `readers`: clients read beside large writes, while each node crashes once;
//! - `recoveries`: nodes return after a forced recovery;
//! - `rotations`: the secret, the tickets and the lineage change during restarts and network partitions;
//! - `slow_voter`: a node ends while the disk of another takes seconds for a sync;
//! - `turns`: near and distant readers list the same busy prefix;
//! - `unequal`: small machines run beside large ones;
//! - `within_capacity`: clients ask for half of the capacity while conditions change, and nothing may be refused.

mod absences;
mod accidents;
mod copies;
mod early_clients;
mod generations;
mod half_there;
#[cfg(test)]
mod moments;
mod outages;
mod overlay;
mod overload;
#[cfg(test)]
mod readers;
mod recoveries;
mod rotations;
#[cfg(test)]
mod slow_voter;
#[cfg(test)]
mod turns;
mod unequal;
mod within_capacity;
