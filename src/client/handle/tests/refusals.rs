//! What the callers of requests about a node get for a refusal.

use super::*;
use roundtable_core::level::Level;
use roundtable_core::wire::{Response, RpcError};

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
async fn released_applications_and_callers_get_the_sentence_for_an_unfinished_upgrade() {
    let sentence = "this needs a newer level than the swarm has: start the new program on every node, then run \
                    `roundtable upgrade finish`";
    let (new, old) =
        (Response::Refused(Refusal::Unfinished), Response::Refused(Refusal::BadRequest(sentence.into())));
    assert_eq!((new.clone().at(Level::TWO), new.clone().at(Level::THREE)), (old.clone(), new.clone()));
    assert_eq!(old.received_at(Level::TWO), new);
    let client = client(vec![Ok(new); 2]);
    assert_eq!(client.stop(node(1)).await, Err(Error::Refused(sentence.into())));
    assert_eq!(client.telling_unfinished().stop(node(1)).await, Err(Error::Unfinished));
}
