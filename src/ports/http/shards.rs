//! Sends a request to the owner of a key's shard, and shows the metrics of a pool.

use hyper::StatusCode;

use super::metrics;
use super::request::Parameters;
use super::response::{Answer, Problem, raw, whole};
use super::upload::Upload;
use roundtable_client::internal::MAX_SHARD_BODY_BYTES;
use roundtable_client::{Client, Outcome, ShardError};

/// Answers with what the owner has answered.
pub(super) async fn request(
    client: &Client,
    pool: &[u8],
    key: &[u8],
    parameters: Parameters,
    request: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    parameters.finish()?;
    let request = request.read(MAX_SHARD_BODY_BYTES).await?;
    let answer = client.shards(pool).request(key, request).await.map_err(problem)?;
    Ok(raw(answer))
}

/// Answers with the metrics of a pool.
pub(super) async fn counted(client: &Client, name: &[u8], parameters: Parameters) -> Result<Answer, Problem> {
    parameters.finish()?;
    let pool = client.shards(name);
    let owners = pool.owners().await.map_err(problem)?;
    let members = pool.members().await.map_err(problem)?;
    Ok(whole(StatusCode::OK, metrics::CONTENT_TYPE, metrics::of_pool(name, &owners, &members)))
}

fn problem(error: ShardError) -> Problem {
    let status = match error {
        ShardError::Store(error) => return error.into(),
        ShardError::Failed(why) => return Problem::of_application(why),
        _ if error.outcome() == Outcome::MayBeApplied => return Problem::unknown(error.to_string()),
        ShardError::NoPool => StatusCode::NOT_FOUND,
        ShardError::Invalid(_) => StatusCode::BAD_REQUEST,
        ShardError::NoOwner(_) | ShardError::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    };
    Problem::new(status, error.to_string())
}
