//! Clients that outlive their swarm, and find a new one at its address.

use std::io::Cursor;
use std::time::Duration;

use roundtable::backups::RestoreError;
use roundtable::{Client, Connection, Error, LockError, LockGuard, MAX_DEADLINE, Node, Secret};
use tokio::time::Instant;

use crate::fixtures::program::Machine;
use crate::fixtures::shards::LEASE;
use crate::fixtures::swarm::{client_of, machine, on, spare_port, start, within};

const SHORT_LEASE: Duration = Duration::from_secs(2);

/// A swarm of one node, and a connection to it that stays.
struct Site {
    node: Node,
    secret: Secret,
    is_durable: bool,
    connection: Connection,
    machine: Machine,
}

async fn new_swarm(secret: &Secret, is_durable: bool, port: u16) -> (Node, Machine) {
    let machine = machine();
    let node = on(&machine).secret(secret.clone()).port(port);
    (start(if is_durable { node.data_dir(machine.path().join("data")) } else { node }).await, machine)
}

impl Site {
    async fn new(is_durable: bool) -> Self {
        let secret = Secret::random();
        let (node, machine) = new_swarm(&secret, is_durable, spare_port()).await;
        let builder = Connection::builder().runtime_directory(machine.path().join("client"));
        let connection = builder.timeout(MAX_DEADLINE).join([node.ticket()]).connect().await.unwrap();
        Self { node, secret, is_durable, connection, machine }
    }

    fn client(&self) -> Client {
        client_of(&self.connection)
    }

    async fn replace_swarm(&mut self) {
        let port = self.node.addresses()[0].rsplit('/').next().unwrap().parse().unwrap();
        self.node.stop().await;
        (self.node, self.machine) = new_swarm(&self.secret, self.is_durable, port).await;
    }
}

async fn backup(client: &Client) -> Cursor<Vec<u8>> {
    let mut file = Vec::new();
    client.backup(&mut file, drop).await.unwrap();
    Cursor::new(file)
}

async fn stays_out(client: &Client) {
    let hasty = client.with_deadline(Duration::from_millis(300));
    let is_refused = async { while hasty.put("cart", "empty").await.unwrap_err() != Error::OtherSwarm {} };
    within("the client says why", is_refused).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_client_stays_out_of_a_new_swarm_until_its_own_is_restored_there() {
    let mut site = Site::new(true).await;
    let client = site.client();
    client.put("cart", "soup").await.unwrap();
    let guard = client.lock("till").lease(LEASE).acquire().await.unwrap();
    let mut own = backup(&client).await;

    site.replace_swarm().await;
    stays_out(&client).await;
    stays_out(&site.client()).await;
    let admin = client_of(&site.node);
    admin.take_over(&mut backup(&admin).await, drop).await.unwrap();
    stays_out(&client).await;

    assert!(matches!(client.restore(&mut own, drop).await, Err(RestoreError::SameNameAndSecret)));
    own.set_position(0);
    client.take_over(&mut own, drop).await.unwrap();
    assert_eq!(client.get("cart").await.unwrap().unwrap().value, b"soup");
    assert!(!guard.is_held());
    client.skip_lock_delay().await.unwrap();
    assert!(client.lock("till").lease(SHORT_LEASE).acquire().await.unwrap().token() > guard.token());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_client_that_follows_a_restore_waits_for_the_lease_of_a_lost_lock_holder() {
    let mut site = Site::new(true).await;
    let standby = site.client();
    standby.put("cart", "soup").await.unwrap();
    let mut own = backup(&standby).await;
    let holder = client_of(&site.node).lock("till").lease(LEASE).acquire().await.unwrap();

    let (lost, lease_left) = (Instant::now(), holder.remaining());
    site.replace_swarm().await;
    client_of(&site.node).take_over(&mut own, drop).await.unwrap();
    let till = |client: &Client| client.lock("till").lease(LEASE);
    assert!(matches!(till(&standby).try_acquire().await, Err(LockError::NotAcquired { .. })));
    let waited = till(&site.client()).wait(SHORT_LEASE / 4).acquire().await;
    assert!(matches!(waited, Err(LockError::NotAcquired { .. })));
    assert!(lost.elapsed() < lease_left);

    drop(standby.lock("door").lease(SHORT_LEASE).acquire().await.unwrap());
    assert!(lost.elapsed() >= SHORT_LEASE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_follows_a_swarm_in_memory_and_starts_again() {
    let mut site = Site::new(false).await;
    let client = site.client().cached(1 << 20);
    client.put("web/old", "gone").await.unwrap();
    let _me = client.register("web/1", "here").lease(LEASE).await.unwrap();
    let guard = client.lock("till").lease(LEASE).acquire().await.unwrap();
    let mut web = client.mirror("web/").await.unwrap();

    site.replace_swarm().await;
    within("the lock is lost", guard.lost()).await;
    let is_back = async {
        while client_of(&site.node).get("web/1").await.unwrap().is_none() {}
        while !web.entries().into_keys().eq([b"web/1"]) {
            web.changed().await.unwrap();
        }
    };
    within("only the registered key is back", is_back).await;
    assert_eq!(client.get("web/old").await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_lock_holder_writes_nothing_although_the_new_swarm_has_granted_its_token_again() {
    let mut site = Site::new(false).await;
    let client = site.client();
    for _ in 0..20 {
        client.put("{till}/cash", "0").await.unwrap();
    }
    let old = client.lock("{till}").lease(LEASE).acquire().await.unwrap();

    site.replace_swarm().await;
    assert_eq!(client.get("{till}/cash").await, Ok(None));
    assert!(!old.is_held());
    // Shared holders take one token after the other.
    let (other, mut holders) = (client_of(&site.node), Vec::new());
    while holders.last().is_none_or(|last: &LockGuard| last.token() < old.token()) {
        holders.push(other.rw_lock("{till}").lease(LEASE).read().await.unwrap());
    }
    for key in ["{till}/cash", "a", "b"] {
        assert_eq!(old.held().put(key, "late").await, Err(Error::NotHeld));
        assert_eq!(old.held().get(key).await, Ok(None));
    }
}
