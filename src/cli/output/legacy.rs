//! JSON keys of the preview. The manual shows none of them.

use serde_json::Value;

/// Adds the old keys to the answer of `status`.
pub(crate) fn status_json(mut json: Value) -> Value {
    json["stalled"] = json["without_quorum_groups"].clone();
    if json["storage"].is_object() {
        json["storage"]["state_bytes"] = json["storage"]["snapshot_bytes"].clone();
    }
    json
}

/// Adds the old key to the answer of `where`.
pub(crate) fn where_json(mut json: Value) -> Value {
    json["token"] = json["hash"].clone();
    json
}
