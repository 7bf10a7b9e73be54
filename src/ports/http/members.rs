//! The members with their labels, and their changes as server-sent events.

use futures::StreamExt as _;
use hyper::StatusCode;
use serde_json::{Value, json};

use super::HttpState;
use super::connections::StreamPermit;
use super::request::Parameters;
use super::response::{Answer, BodyJson, Problem, event, json_answer};
use roundtable_client::report::members::{event_json, member_json};
use roundtable_client::{Client, Members};
use roundtable_wire::Labels;

pub(super) async fn list(client: &Client, parameters: Parameters) -> Result<Answer, Problem> {
    let members: Value = chosen(client, parameters)?.list().await?.iter().map(member_json).collect();
    Ok(json_answer(StatusCode::OK, &json!({"members": members})))
}

pub(super) fn follow(
    site: &HttpState,
    lasting: StreamPermit,
    parameters: Parameters,
) -> Result<Answer, Problem> {
    let events = chosen(&site.client, parameters)?.watch().map(|next| match next {
        Ok(change) => event(change.name(), &event_json(&change)),
        Err(error) => event("error", &json!(BodyJson::ReadFailed { error: error.to_string() })),
    });
    Ok(super::watch::stream_of(site, lasting, events.boxed()))
}

fn chosen(client: &Client, mut parameters: Parameters) -> Result<Members, Problem> {
    let parse = |text: &str| Labels::of_user(text).map_err(|error| error.to_string());
    let mut members = client.members();
    while let Some(labels) = parameters.parsed("label", parse)? {
        members = labels.iter().fold(members, |members, (name, value)| members.label(name, value));
    }
    parameters.finish()?;
    Ok(members)
}
