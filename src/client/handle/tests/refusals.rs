//! What the callers of requests about a node get for a refusal.

use super::*;
use roundtable_core::level::Level;
use roundtable_wire::{Response, RpcError};

/// A node that gives these answers, the last one first.
#[derive(Clone)]
struct Scripted(Arc<Mutex<Vec<Result<Response, RpcError>>>>);

impl Rpc for Scripted {
    async fn call(&self, _: NodeId, _: Request, _: Duration) -> Result<Response, RpcError> {
        self.0.lock().unwrap().pop().unwrap()
    }

    fn linked(&self) -> Vec<NodeId> {
        vec![node(1)]
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

fn client(answers: Vec<Result<Response, RpcError>>) -> Client {
    client_over(Scripted(Arc::new(Mutex::new(answers))), 1, Arc::default())
}

#[tokio::test(start_paused = true)]
async fn a_change_that_is_denied_after_a_lost_answer_may_have_been_made() {
    let answers = vec![Ok(Response::Refused(Refusal::Denied(Rights::Admin))), Err(RpcError::Lost("cut"))];
    assert_eq!(client(answers.clone()).stop(node(1)).await, Err(Error::Unknown));
    assert_eq!(client(answers).view_of(node(1)).await, Err(Error::Denied(Rights::Admin)));
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_the_floor_and_then_names_the_way_there() {
    let net = Net::new();
    let (client, began) = (net.client(), Instant::now());
    net.reset_to(Level::TWO);
    let refused = client.register("key", "").await.map(drop).unwrap_err().to_string();
    assert!(refused.contains("below level 7: upgrade its nodes"), "{refused}");
    // It stops in time for the response to its last attempt, so the refusal is definite.
    let left = client.internal().deadline().saturating_sub(began.elapsed());
    assert!((500..1500).contains(&left.as_millis()), "{left:?}");
    let raise = async {
        sleep(client.internal().deadline() / 2).await;
        net.reset_to(Level::FLOOR);
    };
    assert!(tokio::join!(client.register("key", "").into_future(), raise).0.is_ok());
}
