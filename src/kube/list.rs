//! Lists objects page by page. Each item is parsed separately, so that a malformed one does not fail the others.

use bytes::Bytes;
use kube::{api::ListParams, core::Request as Resource};
use noderotation_core::{
    api::{json, keys},
    view::Unreadable,
};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{
    call::{ANSWER_BYTES, Api, CallError},
    limits::PAGE_BYTES,
    preflight,
};
use crate::cluster::Failure;

pub const PAGE: u32 = 500;
/// The page size after a response that was too large.
const FEW: u32 = 8;
/// Enough turns of the runtime for a request to pass through the client's tasks. Too few only cost time.
const TURNS: usize = 4;
/// The maximum number of times that a list is started if its continue token expires (410).
const STARTS: u32 = 4;

/// A list request that has not been sent yet.
#[derive(Debug, Clone)]
pub(crate) struct List {
    kind: &'static str,
    path: String,
    params: ListParams,
    metadata_only: bool,
    /// The namespace or NodePool whose size limit this list counts against. `None` for a list without limits.
    owner: Option<String>,
}

/// A function that returns the namespace of an item and its estimated bytes in memory.
type Weigh<T> = fn(&T) -> Option<(&str, usize)>;

/// The result of a list: the parsed items, and those that could not be parsed.
#[derive(Debug, PartialEq)]
pub(crate) struct Listed<T> {
    pub items: Vec<T>,
    pub unreadable: Vec<Unreadable>,
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(default)]
    metadata: PageMeta,
    /// May be `null`, but not absent: a body without it is not a list.
    #[serde(borrow, deserialize_with = "Option::deserialize")]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PageMeta {
    #[serde(rename = "continue")]
    next: Option<String>,
}

impl<'a> Page<'a> {
    /// Parses one page of a list response. A truncated page is an error, even if the connection ended properly.
    fn parse(body: &'a [u8]) -> Result<Self, CallError> {
        serde_json::from_slice(body).map_err(|error| {
            CallError::Broken(match error.is_eof() {
                true => "the response is truncated".into(),
                false => format!("the response can't be parsed: {error}; a proxy may have sent it"),
            })
        })
    }
}

impl List {
    /// Creates a request that lists all objects of `kind` at an API path.
    pub(crate) fn new(kind: &'static str, path: impl Into<String>) -> Self {
        Self { kind, path: path.into(), params: ListParams::default().limit(PAGE), metadata_only: false, owner: None }
    }

    /// Sets the label selector.
    pub(crate) fn with_label_selector(mut self, selector: impl Into<String>) -> Self {
        self.params.label_selector = Some(selector.into());
        self
    }

    /// Sets the field selector.
    pub(crate) fn with_field_selector(mut self, selector: impl Into<String>) -> Self {
        self.params.field_selector = Some(selector.into());
        self
    }

    /// Requests only the metadata of the objects.
    pub(crate) fn metadata_only(mut self) -> Self {
        self.metadata_only = true;
        self
    }

    /// Applies the size limits of [`super::limits`], charged to `owner`, and starts with `page` items per page.
    pub(crate) fn limited(mut self, owner: String, page: u32) -> Self {
        (self.params.limit, self.owner) = (Some(page), Some(owner));
        self
    }

    /// Describes the request for error messages, such as "list Pods (app=web)".
    pub(crate) fn description(&self) -> String {
        let selector = self.params.label_selector.as_ref().or(self.params.field_selector.as_ref());
        let list = format!("list {}s", self.kind).replace("Policys", "Policies");
        selector.map(|selector| format!("{list} ({selector})")).unwrap_or(list)
    }

    /// Lists all pages, parsing each item with `parse`. If the continue token expires, starts over, so that pages of
    /// two lists are never mixed.
    pub(crate) async fn read<T>(&self, api: &Api, parse: impl Fn(&[u8]) -> Result<T, json::Unreadable>) -> Result<Listed<T>, Failure> {
        self.read_weighed(api, parse, |_| None).await
    }

    /// Lists all pages, but returns no items if the permission or the API is missing (403 or 404). Skips items that
    /// can't be parsed.
    pub(crate) async fn read_if_allowed<T>(
        &self,
        api: &Api,
        parse: impl Fn(&[u8]) -> Result<T, json::Unreadable>,
    ) -> Result<Vec<T>, Failure> {
        match self.pages(api, &parse, |_| None).await {
            Err(CallError::Status { code: 403 | 404, .. }) => Ok(Vec::new()),
            answer => answer.map(|listed| listed.items).map_err(|error| error.failure(&self.description())),
        }
    }

    /// Lists all pages like [`Self::read`], and fails if the items exceed the memory limit. `weigh` estimates the size
    /// of each.
    pub(crate) async fn read_weighed<T>(
        &self,
        api: &Api,
        parse: impl Fn(&[u8]) -> Result<T, json::Unreadable>,
        weigh: Weigh<T>,
    ) -> Result<Listed<T>, Failure> {
        let mut starts = 1;
        loop {
            match self.pages(api, &parse, weigh).await {
                Err(CallError::Status { code: 410, .. }) if starts < STARTS => starts += 1,
                answer => {
                    return answer
                        .map_err(|error| preflight::verdict(&self.path, &error).unwrap_or_else(|| error.failure(&self.description())));
                }
            }
        }
    }

    /// Fetches and parses all pages once, requesting the next page while the current one is parsed.
    async fn pages<T>(
        &self,
        api: &Api,
        parse: impl Fn(&[u8]) -> Result<T, json::Unreadable>,
        weigh: Weigh<T>,
    ) -> Result<Listed<T>, CallError> {
        let mut listed = Listed { items: Vec::new(), unreadable: Vec::new() };
        let (mut params, mut received, mut kept) = (self.params.clone(), 0, 0);
        let mut keep = |items: Vec<Bytes>| {
            for raw in items {
                match parse(&raw) {
                    Ok(item) => {
                        if let Some((namespace, bytes)) = weigh(&item) {
                            api.kept.charge(&format!("namespace {namespace}"), &mut kept, bytes)?;
                        }
                        listed.items.push(item);
                    }
                    Err(why) => listed.unreadable.push(self.unreadable(&raw, why.to_string())),
                }
            }
            Ok(())
        };
        let mut items = self.page(api, &mut params, &mut received).await?;
        while params.continue_token.is_some() {
            // The server prepares the next page while this one is parsed. Its response waits in the socket buffer.
            let meanwhile = async {
                for _ in 0..TURNS {
                    tokio::task::yield_now().await;
                }
                keep(items)
            };
            ((), items) = futures::try_join!(meanwhile, self.page(api, &mut params, &mut received))?;
        }
        keep(items)?;
        Ok(listed)
    }

    /// Fetches one page and returns its raw items. Updates `params` for the next page, and reduces the page size if a
    /// response is too large.
    async fn page(&self, api: &Api, params: &mut ListParams, received: &mut usize) -> Result<Vec<Bytes>, CallError> {
        let resource = Resource::new(self.path.as_str());
        let mut charge = |bytes| self.owner.iter().try_for_each(|owner| api.received.charge(owner, received, bytes));
        let page_bytes = if self.owner.is_some() { PAGE_BYTES } else { ANSWER_BYTES };
        // An owner that has exhausted its limit gets no further request.
        charge(0)?;
        loop {
            let request = if self.metadata_only { resource.list_metadata(params) } else { resource.list(params) };
            let items = api.read_up_to(request, page_bytes, |body| {
                charge(body.len())?;
                let page = Page::parse(body)?;
                params.continue_token = page.metadata.next.filter(|next| !next.is_empty());
                Ok(page.items.into_iter().flatten().map(|raw| body.slice_ref(raw.get().as_bytes())).collect())
            });
            match items.await {
                Err(CallError::TooLarge(bytes)) => {
                    charge(bytes)?;
                    let alone = CallError::OverLimit(format!("a single object is larger than {} MiB", bytes >> 20));
                    let items = params.limit.filter(|items| *items > 1).ok_or(alone)?;
                    // Each discarded page counts against the limit of the list, so there are at most two.
                    params.limit = Some(if items > FEW { FEW } else { 1 });
                }
                items => return items,
            }
        }
    }

    /// Describes an item that could not be parsed, with its name and NodePool if the JSON contains them.
    fn unreadable(&self, item: &[u8], why: String) -> Unreadable {
        let value: serde_json::Value = serde_json::from_slice(item).unwrap_or_default();
        let metadata = &value["metadata"];
        let name = metadata["name"].as_str().unwrap_or("(without a name)").to_owned();
        let pool = if self.kind == "NodePool" { Some(name.as_str()) } else { metadata["labels"][keys::NODEPOOL_LABEL].as_str() };
        Unreadable { kind: self.kind, pool: pool.map(str::to_owned), name, why }
    }
}
