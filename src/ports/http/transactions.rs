//! Transactions: the steps of `roundtable txn`, as JSON.

use data_encoding::BASE64;
use hyper::StatusCode;
use serde::Deserialize;

use super::locks::grant;
use super::request::Parameters;
use super::response::{Answer, Problem, json_answer};
use super::upload::Upload;
use roundtable_client::internal::steps::{Step, commit, key_of_condition};
use roundtable_client::report::steps::committed_json;
use roundtable_client::report::units::parse_positive_duration;
use roundtable_client::{Client, TransactionError};
use roundtable_core::id::{FencingToken, Version};
use roundtable_state_machine::{Change, Condition, MAX_TRANSACTION_KEYS};

/// Longest body of a transaction.
const MAX_BODY_BYTES: usize = 4 * 1024 * 1024;

/// A misspelt member is refused: it may be a condition.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StepJson {
    step: String,
    key: String,
    #[serde(default)]
    key_encoding: Encoding,
    value: Option<String>,
    #[serde(default)]
    value_encoding: Encoding,
    version: Option<u64>,
    ttl: Option<String>,
    token: Option<u64>,
    by: Option<i64>,
}

#[derive(Default, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    Utf8,
    Base64,
}

impl Encoding {
    fn decode(self, name: &str, text: String) -> Result<Vec<u8>, String> {
        match self {
            Self::Utf8 => Ok(text.into_bytes()),
            Self::Base64 => BASE64.decode(text.as_bytes()).map_err(|_| format!("`{name}` is not Base64")),
        }
    }
}

/// Does all steps of the body at one moment, or none.
pub(super) async fn run(
    client: &Client,
    mut parameters: Parameters,
    steps: &mut Upload<'_>,
) -> Result<Answer, Problem> {
    let grant = grant(&mut parameters)?;
    parameters.finish()?;
    let steps = parse(&steps.read(MAX_BODY_BYTES).await?).map_err(Problem::bad_request)?;
    match commit(client, grant, &steps).await {
        Ok(committed) => Ok(json_answer(StatusCode::OK, &committed_json(&steps, &committed))),
        Err(TransactionError::Store(error)) => Err(error.into()),
        Err(error @ TransactionError::Condition { number, .. }) => {
            let key = String::from_utf8_lossy(key_of_condition(&steps, number));
            Err(Problem::new(StatusCode::PRECONDITION_FAILED, format!("`{key}`: {error}")))
        }
        Err(error) => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

fn parse(body: &[u8]) -> Result<Vec<Step>, String> {
    let steps: Vec<StepJson> = serde_json::from_slice(body)
        .map_err(|error| format!(r#"{error}; expected an array such as [{{"step":"get","key":"a"}}]"#))?;
    if !(1..=MAX_TRANSACTION_KEYS).contains(&steps.len()) {
        return Err(format!("a transaction has 1 to {MAX_TRANSACTION_KEYS} steps"));
    }
    (1..).zip(steps).map(|(number, json)| step(json).map_err(|why| format!("step {number}: {why}"))).collect()
}

fn step(json: StepJson) -> Result<Step, String> {
    let StepJson { step: name, mut value, mut version, mut ttl, mut token, mut by, .. } = json;
    let key = json.key_encoding.decode("key", json.key)?;
    let needs = |member| format!("`{name}` needs `{member}`");
    let mut bytes = || json.value_encoding.decode("value", value.take().ok_or_else(|| needs("value"))?);
    let step = match name.as_str() {
        "if_exists" => Step::If(key, Condition::Exists),
        "if_absent" => Step::If(key, Condition::Absent),
        "if_version" => {
            Step::If(key, Condition::Version(Version(version.take().ok_or_else(|| needs("version"))?)))
        }
        "if_value" => Step::If(key, Condition::Value(bytes()?)),
        "get" => Step::Get(key),
        "put" => {
            let ttl = ttl
                .take()
                .as_deref()
                .map(parse_positive_duration)
                .transpose()
                .map_err(|error| error.to_string())?;
            let ttl_ms = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1));
            Step::Change(key, Change::Put { value: bytes()?, ttl_ms, token: token.take().map(FencingToken) })
        }
        "del" => Step::Change(key, Change::Delete { token: token.take().map(FencingToken) }),
        "incr" => Step::Change(key, Change::Increment { by: by.take().unwrap_or(1) }),
        _ => {
            return Err(format!(
                "`{name}` is none of if_exists, if_absent, if_version, if_value, get, put, del and incr"
            ));
        }
    };
    let unused = [
        value.map(|_| "value"),
        version.map(|_| "version"),
        ttl.map(|_| "ttl"),
        token.map(|_| "token"),
        by.map(|_| "by"),
    ];
    unused
        .into_iter()
        .flatten()
        .next()
        .map_or(Ok(step), |member| Err(format!("`{name}` takes no `{member}`")))
}

#[cfg(test)]
#[test]
fn no_member_of_a_step_is_ignored() {
    for (body, cause) in [
        (
            r#"[{"step":"get","key":"a"},{"step":"put","key":"a","value":"","version":3}]"#,
            "step 2: `put` takes no `version`",
        ),
        (r#"[{"step":"put","key":"a","value":"","tll":"1s"}]"#, "unknown field `tll`"),
        (r#"[{"step":"if_value","key":"a"}]"#, "needs `value`"),
        (r#"[{"step":"get","key":"?","key_encoding":"base64"}]"#, "`key` is not Base64"),
        (r#"[{"step":"set","key":"a"}]"#, "`set` is none of"),
        ("put a b", "expected an array such as"),
        ("[]", "1 to 10000 steps"),
    ] {
        let error = parse(body.as_bytes()).unwrap_err();
        assert!(error.contains(cause), "{body}: {error}");
    }
}
