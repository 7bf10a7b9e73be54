//! Datasets: the data is the body, which is streamed.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use hyper::StatusCode;
use hyper::header::{
    ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderMap, HeaderValue, IF_RANGE, RANGE,
};
use serde_json::json;

use super::HttpState;
use super::conditions::Conditions;
use super::entity_tag::EntityTag;
use super::keys::prefix_to_delete;
use super::range::Wanted;
use super::request::Parameters;
use super::response::{Answer, Body, BodyJson, Problem, json_answer, whole, with_entity_tag};
use super::upload::Upload;
use roundtable_client::datasets::SMALL_BLOCK_BYTES;
use roundtable_client::report::json::{dataset_json, with_bytes};
use roundtable_client::report::plural::counted;
use roundtable_client::{Client, Dataset, DatasetError, DatasetWriter};
use roundtable_core::dataset::{Format, MAX_DATASET_BYTES};
use roundtable_state_machine::{Replaces, SealedDataset};
use roundtable_wire::BlockRefusal;

/// The most large datasets that are written at once, each with up to 6 MiB. Further ones wait.
pub(super) const MAX_UPLOADS: usize = 32;
const BYTES: &str = "application/octet-stream";

/// All datasets with a prefix, by name.
pub(super) async fn list(client: &Client, mut parameters: Parameters) -> Result<Answer, Problem> {
    let prefix = parameters.bytes("prefix").unwrap_or_default();
    parameters.finish()?;
    let all = client.internal().datasets_with(&prefix).await?;
    let datasets =
        all.iter().map(|(name, it)| with_bytes(&dataset_json(it.version, &it.summary), "name", name));
    Ok(json_answer(StatusCode::OK, &json!({"datasets": datasets.collect::<Vec<_>>()})))
}

/// The data, or a range of it. A failure after the first block ends the connection before the announced length.
pub(super) async fn get(
    site: &HttpState,
    dataset: &Dataset,
    headers: &HeaderMap,
    parameters: Parameters,
    has_body: bool,
) -> Result<Answer, Problem> {
    parameters.finish()?;
    let conditions = Conditions::of(headers)?;
    let reader = dataset.read().await?;
    let length = reader.summary().bytes;
    let tag = EntityTag::of_dataset(reader.version(), reader.summary().id);
    if !conditions.if_match(Some(tag)) {
        return Err(conflict(Some(tag)));
    }
    let mut answer = with_entity_tag(whole(StatusCode::OK, BYTES, ""), tag);
    if conditions.is_cached(tag) {
        *answer.status_mut() = StatusCode::NOT_MODIFIED;
        return Ok(answer);
    }
    let is_current = headers.get(IF_RANGE).is_none_or(|tag| answer.headers().get(ETAG) == Some(tag));
    let asked = headers.get(RANGE).filter(|_| has_body && is_current).and_then(|range| range.to_str().ok());
    let range = match asked.map_or(Wanted::All, |asked| Wanted::of(asked, length)) {
        Wanted::All => 0..length,
        Wanted::Part(range) => {
            *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
            answer = with_range(answer, &format!("{}-{}", range.start, range.end - 1), length);
            range
        }
        Wanted::Beyond => {
            let why = format!("the dataset has only {length} bytes");
            return Ok(with_range(
                Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, why).answer(),
                "*",
                length,
            ));
        }
    };
    answer.headers_mut().insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    answer.headers_mut().insert(CONTENT_LENGTH, (range.end - range.start).into());
    let mut blocks = site.downloads.blocks(reader.within(&range));
    let first = if has_body { blocks.try_next().await? } else { None };
    let rest = blocks.filter_map(|block| {
        std::future::ready(block.inspect_err(|error| tracing::warn!(%error, "a download broke off")).ok())
    });
    *answer.body_mut() = Body::Stream(stream::iter(first).chain(rest).boxed());
    Ok(answer)
}

fn with_range(mut answer: Answer, range: &str, length: u64) -> Answer {
    let value = HeaderValue::try_from(format!("bytes {range}/{length}"));
    answer.headers_mut().extend(value.ok().map(|value| (CONTENT_RANGE, value)));
    answer
}

/// Creates or replaces a dataset with the body.
pub(super) async fn put(
    site: &HttpState,
    dataset: &Dataset,
    headers: &HeaderMap,
    mut parameters: Parameters,
    body: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    let format: Option<Format> = parameters.parsed("as", str::parse)?;
    parameters.finish()?;
    let conditions = Conditions::of(headers)?;
    if body.announced().is_some_and(|length| length > MAX_DATASET_BYTES) {
        return Err(DatasetError::TooLong.into());
    }
    let is_large = body.announced().is_none_or(|length| length > SMALL_BLOCK_BYTES as u64);
    let has_waited = is_large && site.dataset_uploads.available_permits() == 0;
    let _turn = if is_large { site.dataset_uploads.acquire().await.ok() } else { None };
    let mut unfinished = Unfinished(Some(begin(dataset, &conditions, format).await?));
    while let Some(bytes) = body.next_piece().await? {
        unfinished.writer().write(&bytes).await?;
    }
    if has_waited {
        body.check_client().await?;
    }
    let stored = unfinished.writer().store_all().await?;
    // A tag with an id can't name a dataset that was written after the request had begun.
    let accepts = |version: Option<_>| conditions.hold(version.map(EntityTag::from));
    match unfinished.into_writer().publish(stored, accepts).await {
        Ok((version, summary)) => {
            let answer = json_answer(StatusCode::OK, &dataset_json(version, &summary));
            Ok(with_entity_tag(answer, EntityTag::of_dataset(version, summary.id)))
        }
        Err(DatasetError::Conflict { .. }) => Err(conflict(dataset.info().await?.as_ref().map(tag_of))),
        Err(error) => Err(error.into()),
    }
}

fn tag_of(dataset: &SealedDataset) -> EntityTag {
    EntityTag::of_dataset(dataset.version, dataset.summary.id)
}

/// The refusal of a request whose conditions don't hold for the current tag.
fn conflict(current: Option<EntityTag>) -> Problem {
    Problem::from(DatasetError::Conflict { version: current.map(|tag| tag.version) }).with_tag(current)
}

/// The dataset, if the conditions allow a write.
async fn checked(dataset: &Dataset, conditions: &Conditions) -> Result<Option<SealedDataset>, Problem> {
    let found = dataset.info().await?;
    let tag = found.as_ref().map(tag_of);
    if conditions.hold(tag) { Ok(found) } else { Err(conflict(tag)) }
}

async fn begin(
    dataset: &Dataset,
    conditions: &Conditions,
    format: Option<Format>,
) -> Result<DatasetWriter, Problem> {
    let replaces = if *conditions == Conditions::default() {
        Replaces::Any
    } else {
        Replaces::Version(checked(dataset, conditions).await?.map(|found| found.version))
    };
    let writer = dataset.replacing(replaces, format.unwrap_or_default()).await?;
    Ok(if format.is_none() { writer.or_bytes() } else { writer })
}

/// Gives its dataset up if the request ends early, also if its connection breaks.
struct Unfinished(Option<DatasetWriter>);

impl Unfinished {
    fn writer(&mut self) -> &mut DatasetWriter {
        self.0.as_mut().expect("only `into_writer` takes it")
    }

    fn into_writer(mut self) -> DatasetWriter {
        self.0.take().expect("only this takes it")
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some((writer, runtime)) = self.0.take().zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(writer.abort());
        }
    }
}

/// Deletes a dataset.
pub(super) async fn delete(
    dataset: &Dataset,
    headers: &HeaderMap,
    parameters: Parameters,
) -> Result<Answer, Problem> {
    parameters.finish()?;
    let conditions = Conditions::of(headers)?;
    if conditions == Conditions::default() {
        return Ok(BodyJson::Deleted { existed: dataset.remove().await? }.answer());
    }
    // Each further round follows another client's change.
    loop {
        let Some(found) = checked(dataset, &conditions).await? else {
            return Ok(BodyJson::Deleted { existed: false }.answer());
        };
        if dataset.remove_if(Some(found.summary.id)).await? {
            return Ok(BodyJson::Deleted { existed: true }.answer());
        }
    }
}

/// Deletes all datasets with a prefix.
pub(super) async fn delete_prefix(
    site: &HttpState,
    client: &Client,
    headers: &HeaderMap,
    parameters: Parameters,
    body: &Upload<'_>,
) -> Result<Answer, Problem> {
    let prefix = prefix_to_delete("dataset", headers, parameters, body)?;
    let _turn = site.deletions.acquire().await;
    let count = client.internal().remove_datasets(&prefix, |_| ()).await.map_err(|error| {
        let why = format!("stopped after {}: {}", counted(error.done, "dataset"), error.cause);
        Problem::stopped(error, why)
    })?;
    Ok(BodyJson::DeletedPrefix { deleted: count > 0, count }.answer())
}

impl From<DatasetError> for Problem {
    fn from(error: DatasetError) -> Self {
        let status = match error {
            DatasetError::Store(error) => return error.into(),
            DatasetError::Conflict { .. } => StatusCode::PRECONDITION_FAILED,
            DatasetError::NotFound | DatasetError::Removed => StatusCode::NOT_FOUND,
            DatasetError::Data(_) => StatusCode::BAD_REQUEST,
            DatasetError::TooLong => StatusCode::PAYLOAD_TOO_LARGE,
            DatasetError::TooMany | DatasetError::NotKept { reason: Some(BlockRefusal::Full { .. }), .. } => {
                StatusCode::INSUFFICIENT_STORAGE
            }
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}
