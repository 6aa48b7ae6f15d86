//! Deserializes JSON, and reports the path of an invalid field.
//!
//! Kubernetes' own types are large, and the compiler makes new code for each kind of source. So all types are read from
//! a [`Value`]. Only the few types that a pass reads by the thousand are read from text, too ([`direct`]).

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::{Path, Track};

/// A deserialization error with the path of its field.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{path}: {why}")]
pub struct Unreadable {
    /// The path of the invalid field; `.` if the text isn't JSON.
    pub path: Path,
    pub why: String,
}

/// Deserializes JSON text by way of a [`Value`]. The error has the path of the invalid field.
pub fn from_slice<T: DeserializeOwned>(text: &[u8]) -> Result<T, Unreadable> {
    let value = serde_json::from_slice(text).map_err(|error| Unreadable { path: Track::new().path(), why: error.to_string() });
    from_value(&value?)
}

/// Deserializes a JSON value. The error has the path of the invalid field.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T, Unreadable> {
    serde_path_to_error::deserialize(value).map_err(|error| Unreadable { path: error.path().clone(), why: error.into_inner().to_string() })
}

/// Deserializes JSON text without an intermediate [`Value`]. This is faster but generates more code, so use it only for
/// types that are read in bulk.
pub fn direct<T: DeserializeOwned>(text: &[u8]) -> Result<T, Unreadable> {
    // The second parse only names the invalid field.
    serde_json::from_slice(text).or_else(|_| from_slice(text))
}

#[cfg(test)]
mod tests {
    use crate::api::pod::Pod;
    use serde_json::json;

    use super::*;
    use crate::api::karpenter::NodeClaim;

    #[test]
    fn whatever_it_is_read_from_an_object_is_the_same() {
        let pod = json!({"metadata": {"name": "a"}, "spec": {"containers": [{"name": "app", "resources": {"requests": {"cpu": "1"}}}]}});
        let expected: Pod = serde_json::from_value(pod.clone()).unwrap();
        assert_eq!(from_value::<Pod>(&pod).unwrap(), expected);
        assert_eq!(from_slice::<Pod>(pod.to_string().as_bytes()).unwrap(), expected);
        let claim = json!({"metadata": {"name": "a"}, "spec": {"expireAfter": "1h", "unknown": [1]}, "status": {"capacity": {"cpu": 8}}});
        let expected: NodeClaim = serde_json::from_value(claim.clone()).unwrap();
        assert_eq!(from_value::<NodeClaim>(&claim).unwrap(), expected);
        assert_eq!(direct::<NodeClaim>(claim.to_string().as_bytes()).unwrap(), expected);
    }

    #[test]
    fn what_is_wrong_comes_with_its_path() {
        let pod = json!({"metadata": {"name": "a"}, "spec": {"containers": [{"name": "app"}, {"name": 7}]}});
        let message = "spec.containers[1].name: invalid type: integer `7`, expected a string";
        assert_eq!(from_value::<Pod>(&pod).unwrap_err().to_string(), message);
        assert_eq!(from_slice::<Pod>(pod.to_string().as_bytes()).unwrap_err().to_string(), message);
        let claim = direct::<NodeClaim>(br#"{"spec": {"expireAfter": 3}}"#).unwrap_err().to_string();
        assert_eq!(claim, "spec.expireAfter: invalid type: integer `3`, expected a string");
    }

    #[test]
    fn nothing_may_follow_an_object_nor_be_missing_of_it() {
        for (text, message) in [
            (r#"{"metadata":{}} x"#, ".: trailing characters at line 1 column 17"),
            (r#"{"metadata":{"name":"a""#, ".: EOF while parsing an object at line 1 column 23"),
        ] {
            assert_eq!(from_slice::<Pod>(text.as_bytes()).unwrap_err().to_string(), message);
            assert_eq!(direct::<NodeClaim>(text.as_bytes()).unwrap_err().to_string(), message);
        }
    }
}
