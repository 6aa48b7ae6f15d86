//! Follows objects by watches, so that no short moment is missed.

use std::pin::pin;
use std::time::Duration;

use futures::TryStreamExt;
use kube::api::{DynamicObject, ListParams, WatchEvent, WatchParams};
use kube::{Api, ResourceExt};

use crate::error::Error;

/// Calls `note` with each version of each object, and with true if the object is gone. Returns only after a gap.
pub async fn follow(api: Api<DynamicObject>, mut note: impl FnMut(DynamicObject, bool)) -> Error {
    let list = match api.list(&ListParams::default()).await {
        Ok(list) => list,
        Err(error) => return error.into(),
    };
    let mut from = list.metadata.resource_version.unwrap_or_default();
    list.items.into_iter().for_each(|object| note(object, false));
    loop {
        let Ok(events) = api.watch(&WatchParams::default(), &from).await else {
            tokio::time::sleep(Duration::from_millis(500)).await;
            continue;
        };
        let mut events = pin!(events);
        while let Ok(Some(event)) = events.try_next().await {
            let (object, is_gone) = match event {
                WatchEvent::Added(object) | WatchEvent::Modified(object) => (object, false),
                WatchEvent::Deleted(object) => (object, true),
                WatchEvent::Bookmark(_) => continue,
                WatchEvent::Error(error) => return Error(format!("the history of {} has a gap: {error:?}", api.resource_url())),
            };
            from = object.resource_version().unwrap_or_default();
            note(object, is_gone);
        }
    }
}
