//! No type of a node shows a secret in a log.

use crate::data::{DataDirInfo, LastStart};
use crate::{Node, Reach};
use roundtable_client::Connection;
use roundtable_core::hidden::Hidden;
use roundtable_net::rendezvous::{RegisteredStage, Registration};
use roundtable_net::testing::{SECRET, assert_hidden, ticket};
use roundtable_wire::{NodeResponse, Response};

#[test]
fn debug_shows_no_secret() {
    assert_hidden(&Node::builder().join([ticket()]).secret(SECRET));
    assert_hidden(&Connection::builder().join([ticket()]).secret(SECRET));
    assert_hidden(&Response::Node(NodeResponse::JoinTicket(Hidden(ticket()))));
    assert_hidden(&LastStart {
        swarm: "default".to_owned(),
        join: vec![Hidden(ticket())],
        reach: Reach::Lan,
        mdns: None,
        port: None,
        machine: None,
    });
    let joined = vec![Hidden(ticket())];
    assert_hidden(&DataDirInfo { secret: Some(SECRET), joined, ..DataDirInfo::default() });
    assert_hidden(&Registration {
        swarm: "default".to_owned(),
        node: "node".to_owned(),
        addresses: Vec::new(),
        secret: Some(Hidden(SECRET.to_text())),
        stage: RegisteredStage::Looking,
        is_transient: false,
        has_data_on_disk: false,
        client_ports: Vec::new(),
        reached: std::collections::BTreeMap::new(),
        is_secret_made_up: false,
        is_invited: false,
    });
}
