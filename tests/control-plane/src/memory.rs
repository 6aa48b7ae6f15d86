//! An API server in memory. Tests use it to check requests of the program, and its reactions to errors. It stores
//! objects as JSON by their paths, and supports versions, preconditions, selectors, pages and dry runs. It knows no
//! schema and no admission: the tests on a real API server cover these.
//!
//! [`Models`] can serve some collections: a simulated cluster whose objects change by themselves.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use chrono::{DateTime, SecondsFormat, Utc};
use futures::future::BoxFuture;
use http::{Request, Response};
use kube::client::Body;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tower::BoxError;

/// The largest page of a list. A request may ask for a smaller one.
const PAGE: usize = 500;

/// The problem of one request.
pub enum Fault<M = ()> {
    /// Returns this answer, and stores nothing. A text is sent as it is, without quotes.
    Answer(u16, Value),
    /// Returns 429 with this `Retry-After`, in seconds.
    Throttle(u64),
    /// Stores the write, and then breaks the connection.
    LoseAnswer,
    /// Stores the write, and then returns this error.
    StoreAnd(u16),
    /// Stores the write after this time, even if nobody waits any more.
    Late(Duration),
    /// Breaks the connection, and stores nothing.
    LoseRequest,
    /// Never answers.
    Hang,
    /// Receives the request twice, and answers the second one.
    Twice,
    /// Makes this change right before the request.
    First(Change<M>),
}

/// Changes all stored objects.
pub type Change<M> = Box<dyn FnOnce(&mut Store<M>) + Send>;

/// A write request.
pub struct Write<'a> {
    /// `POST`, `PATCH` or `DELETE`.
    pub method: &'a str,
    /// The path of the object. For a new object, the path of its collection.
    pub path: &'a str,
    /// True for a dry run.
    pub dry_run: bool,
    /// The object, the merge patch, or the options of a delete.
    pub body: &'a Value,
}

/// Returns the mistake in a write. `None` if there is none.
pub type Judge<M> = fn(&Store<M>, &Write<'_>) -> Option<String>;

/// A simulated cluster behind some collections. By default there is none.
pub trait Models: Send + 'static {
    /// Plays everything that happens until now, and returns the time. `None` means [`Store::now`].
    fn go_on(&mut self) -> Option<DateTime<Utc>> {
        None
    }

    /// The objects of a collection. `None` if the simulation doesn't have it.
    fn list(&self, _collection: &str) -> Option<Vec<Value>> {
        None
    }

    /// Takes a new object. `false` leaves it to the store.
    fn create(&mut self, _collection: &str, _object: &Value) -> bool {
        false
    }

    /// Applies a merge patch to an object of the simulation. `after` is the whole object with the patch.
    fn patch(&mut self, _collection: &str, _name: &str, _patch: &Value, _after: &Value) {}

    /// Deletes an object of the simulation, which may take a while.
    fn delete(&mut self, _collection: &str, _name: &str) {}
}

impl Models for () {}

/// All stored objects and settings.
pub struct Store<M = ()> {
    /// The objects by path.
    pub objects: BTreeMap<String, Value>,
    /// The server's time. Without it, answers have no `Date` header.
    pub now: Option<DateTime<Utc>>,
    /// The largest page of a list.
    pub page: usize,
    /// The simulated cluster.
    pub models: M,
    /// Checks every write before it is stored.
    pub judge: Option<Judge<M>>,
    /// The mistakes that the judge found.
    pub forbidden: Vec<String>,
    version: u64,
    log: Vec<String>,
    faults: VecDeque<(&'static str, Fault<M>)>,
}

/// The server. All its clones are the same server.
pub struct ApiServer<M = ()>(Arc<Mutex<Store<M>>>);

impl<M> Clone for ApiServer<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl ApiServer {
    /// A server without objects.
    pub fn empty() -> Self {
        Self::over(())
    }
}

impl<M: Models> ApiServer<M> {
    /// A server with a simulated cluster.
    pub fn over(models: M) -> Self {
        Self(Arc::new(Mutex::new(Store::over(models))))
    }

    /// Another server with the same objects, to try something else.
    pub fn fork(&self, models: impl FnOnce(&M) -> M) -> Self {
        let store = self.lock();
        let fork = Store { objects: store.objects.clone(), version: store.version, ..Store::over(models(&store.models)) };
        Self(Arc::new(Mutex::new(fork)))
    }

    fn lock(&self) -> MutexGuard<'_, Store<M>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds this object.
    pub fn with(self, path: &str, object: Value) -> Self {
        self.lock().put(path, object);
        self
    }

    /// Reads or changes everything that is stored.
    pub fn store<T>(&self, act: impl FnOnce(&mut Store<M>) -> T) -> T {
        act(&mut self.lock())
    }

    /// An object.
    pub fn get(&self, path: &str) -> Option<Value> {
        self.lock().get(path)
    }

    /// The next request with this method has this problem. Several calls make a queue.
    pub fn fault(&self, method: &'static str, fault: Fault<M>) {
        self.lock().faults.push_back((method, fault));
    }

    /// All requests since the last call, as `METHOD path?query`.
    pub fn log(&self) -> Vec<String> {
        std::mem::take(&mut self.lock().log)
    }

    /// The paths of all requests with this method since the last call.
    pub fn sent(&self, method: &str) -> Vec<String> {
        let log = self.log();
        let of_method = log.iter().filter_map(|line| line.strip_prefix(method)?.strip_prefix(' '));
        of_method.map(|line| line.split('?').next().unwrap_or_default().to_owned()).collect()
    }

    /// A client for this server.
    pub fn client(&self) -> kube::Client {
        let server = self.clone();
        kube::Client::new(tower::service_fn(move |request| server.clone().answer(request)), "default")
    }

    /// Answers one request.
    pub fn answer(self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, BoxError>> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let body = body.collect_bytes().await?;
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            let (method, path, query) =
                (head.method.to_string(), head.uri.path().to_owned(), head.uri.query().unwrap_or_default().to_owned());
            let fault = self.store(|store| store.begin(&method, &path, &query));
            let handle = || self.store(|store| store.handle(&method, &path, &query, &body));
            let mut retry_after = None;
            let (code, body) = match fault {
                None => handle(),
                Some(Fault::Answer(code, body)) => (code, body),
                Some(Fault::Throttle(seconds)) => {
                    retry_after = Some(seconds);
                    status(429, "TooManyRequests", "slow down")
                }
                Some(Fault::LoseAnswer) => {
                    handle();
                    return Err("connection reset".into());
                }
                Some(Fault::StoreAnd(code)) => {
                    handle();
                    status(code, "Timeout", "it took too long")
                }
                Some(Fault::Late(delay)) => {
                    let late = self.clone();
                    let stored = tokio::spawn(async move {
                        tokio::time::sleep(delay).await;
                        late.store(|store| store.handle(&method, &path, &query, &body))
                    });
                    stored.await?
                }
                Some(Fault::LoseRequest) => return Err("connection refused".into()),
                Some(Fault::Hang) => std::future::pending().await,
                Some(Fault::Twice) => {
                    handle();
                    handle()
                }
                Some(Fault::First(change)) => {
                    self.store(change);
                    handle()
                }
            };
            let mut response = Response::builder().status(code);
            if let Some(now) = self.store(Store::time) {
                response = response.header("Date", now.format("%a, %d %b %Y %H:%M:%S GMT").to_string());
            }
            if let Some(seconds) = retry_after {
                response = response.header("Retry-After", seconds);
            }
            Ok(response.body(Body::from(body.as_str().map_or_else(|| body.to_string(), str::to_owned).into_bytes()))?)
        })
    }
}

impl Default for Store {
    fn default() -> Self {
        Self::over(())
    }
}

impl<M: Models> Store<M> {
    fn over(models: M) -> Self {
        Self {
            objects: BTreeMap::new(),
            now: None,
            page: PAGE,
            models,
            judge: None,
            forbidden: Vec::new(),
            version: 0,
            log: Vec::new(),
            faults: VecDeque::new(),
        }
    }

    /// Stores an object under a new version.
    pub fn put(&mut self, path: &str, mut object: Value) {
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.objects.insert(path.into(), object);
    }

    /// An object.
    pub fn get(&self, path: &str) -> Option<Value> {
        self.modelled(path).or_else(|| self.objects.get(path).cloned())
    }

    /// The time, after the simulation has played everything until then.
    pub fn time(&mut self) -> Option<DateTime<Utc>> {
        self.models.go_on().or(self.now)
    }

    fn modelled(&self, path: &str) -> Option<Value> {
        let (collection, name) = path.rsplit_once('/')?;
        self.models.list(collection)?.into_iter().find(|object| object["metadata"]["name"] == name)
    }

    fn begin(&mut self, method: &str, path: &str, query: &str) -> Option<Fault<M>> {
        self.log.push(format!("{method} {path}?{query}"));
        let is_due = self.faults.front().is_some_and(|(of, _)| *of == method);
        if is_due { self.faults.pop_front().map(|(_, fault)| fault) } else { None }
    }

    fn handle(&mut self, method: &str, path: &str, query: &str, body: &Value) -> (u16, Value) {
        let now = self.time().map(|now| json!(now.to_rfc3339_opts(SecondsFormat::Secs, true)));
        let dry_run = query.contains("dryRun=All") || body["dryRun"] == json!(["All"]);
        if let Some(judge) = self.judge.filter(|_| method != "GET") {
            let wrong = judge(self, &Write { method, path, dry_run, body });
            self.forbidden.extend(wrong);
        }
        match method {
            "GET" => match self.get(path) {
                Some(object) => (200, object),
                None if is_collection(path) => self.list(path, query),
                None => missing(),
            },
            "POST" => self.create(path, body, dry_run, now),
            "PATCH" => self.patch(path, body, dry_run),
            "DELETE" => self.delete(path, body, dry_run, now),
            other => status(405, "MethodNotAllowed", &format!("no test needs {other}")),
        }
    }

    fn create(&mut self, collection: &str, body: &Value, dry_run: bool, now: Option<Value>) -> (u16, Value) {
        let path = format!("{collection}/{}", body["metadata"]["name"].as_str().unwrap_or_default());
        if self.get(&path).is_some() {
            return status(409, "AlreadyExists", "it exists");
        }
        let mut object = body.clone();
        object["metadata"]["uid"] = json!(format!("uid-{}", self.version + 1));
        object["metadata"]["creationTimestamp"] = now.unwrap_or_default();
        if dry_run {
            return (201, object);
        }
        if !self.models.create(collection, &object) {
            self.put(&path, object);
        }
        (201, self.get(&path).unwrap_or_default())
    }

    fn patch(&mut self, path: &str, patch: &Value, dry_run: bool) -> (u16, Value) {
        let path = path.strip_suffix("/status").unwrap_or(path);
        let Some(before) = self.get(path) else { return missing() };
        let wanted = &patch["metadata"]["resourceVersion"];
        if !wanted.is_null() && *wanted != before["metadata"]["resourceVersion"] {
            return status(409, "Conflict", "the object has been modified");
        }
        let mut after = before.clone();
        json_patch::merge(&mut after, patch);
        if dry_run || after == before {
            return (200, after);
        }
        match path.rsplit_once('/').filter(|_| self.modelled(path).is_some()) {
            Some((collection, name)) => self.models.patch(collection, name, patch, &after),
            None => self.put(path, after),
        }
        (200, self.get(path).unwrap_or_default())
    }

    fn delete(&mut self, path: &str, options: &Value, dry_run: bool, now: Option<Value>) -> (u16, Value) {
        let Some(mut object) = self.get(path) else { return missing() };
        let wanted = &options["preconditions"]["uid"];
        if !wanted.is_null() && *wanted != object["metadata"]["uid"] {
            return status(409, "Conflict", "Precondition failed: UID in precondition");
        }
        if object["metadata"]["deletionTimestamp"].is_null() {
            object["metadata"]["deletionTimestamp"] = now.unwrap_or_else(|| json!("2026-11-30T07:00:00Z"));
        }
        if dry_run {
            return (200, object);
        }
        match path.rsplit_once('/').filter(|_| self.modelled(path).is_some()) {
            Some((collection, name)) => {
                self.models.delete(collection, name);
                return (200, self.get(path).unwrap_or(object));
            }
            None if object["metadata"]["finalizers"].is_array() => self.put(path, object.clone()),
            None => drop(self.objects.remove(path)),
        }
        (200, object)
    }

    fn list(&self, path: &str, query: &str) -> (u16, Value) {
        let parameter = |name: &str| {
            let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
            Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
        };
        let (labels, fields) = (parameter("labelSelector").unwrap_or_default(), parameter("fieldSelector").unwrap_or_default());
        let (prefix, plural) = path.rsplit_once('/').unwrap_or_default();
        let mut keys = fields.split(',').filter_map(|term| term.split(['!', '=']).next()).filter(|key| !key.is_empty());
        if let Some(key) = keys.find(|key| !is_selectable(plural, key)) {
            return status(400, "BadRequest", &format!("field label not supported: {key}"));
        }
        // A path without a namespace lists the objects of all namespaces.
        let is_within = |of: &str| {
            let rest = of.strip_prefix(prefix).and_then(|rest| rest.rsplit_once('/')).map(|(collection, _)| collection);
            rest.and_then(|rest| rest.strip_suffix(plural)).is_some_and(|between| between == "/" || between.starts_with("/namespaces/"))
        };
        let stored = self.objects.iter().filter(|(path, _)| is_within(path)).map(|(_, object)| object);
        let modelled = self.models.list(path).unwrap_or_default();
        let mut all: Vec<&Value> = modelled.iter().chain(stored).collect();
        all.retain(|object| {
            let label = |key: &str| object["metadata"]["labels"].get(key).cloned();
            selects(&labels, label) && selects(&fields, |key| object.pointer(&format!("/{}", key.replace('.', "/"))).cloned())
        });
        let number = |name: &str| parameter(name).and_then(|number| number.parse::<usize>().ok());
        let from = number("continue").unwrap_or(0).min(all.len());
        let to = all.len().min(from + self.page.min(number("limit").unwrap_or(PAGE)));
        let next = if to < all.len() { to.to_string() } else { String::new() };
        (200, json!({"kind": "List", "apiVersion": "v1", "metadata": {"continue": next}, "items": all[from..to]}))
    }
}

/// True if an object matches all terms of a selector: `key=value`, `key!=value`, `key` for any value, or `!key` for
/// none. Or its one term `key in (a,b)`.
fn selects(selector: &str, value: impl Fn(&str) -> Option<Value>) -> bool {
    if let Some((key, set)) = selector.strip_suffix(')').and_then(|term| term.split_once(" in (")) {
        return value(key).is_some_and(|value| set.split(',').any(|wanted| value == wanted));
    }
    let mut terms = selector.split(',').filter(|term| !term.is_empty());
    terms.all(|term| match term.split_once('=') {
        Some((key, wanted)) if key.ends_with('!') => value(key.trim_end_matches('!')).is_none_or(|value| value != wanted),
        Some((key, wanted)) => value(key).is_some_and(|value| value == wanted),
        None if term.starts_with('!') => value(term.trim_start_matches('!')).is_none(),
        None => value(term).is_some(),
    })
}

/// The API server selects by few fields of each kind. These are the ones that it was seen to take.
fn is_selectable(plural: &str, field: &str) -> bool {
    let own: &[&str] = match plural {
        "pods" => &["spec.nodeName", "status.phase"],
        "events" => &["reason", "regarding.kind", "regarding.name", "regarding.uid", "reportingController"],
        _ => &[],
    };
    field == "metadata.name" || own.contains(&field)
}

fn is_collection(path: &str) -> bool {
    let collections = ["nodepools", "nodeclaims", "rotationpolicies", "pods", "nodes", "events", "poddisruptionbudgets", "namespaces"];
    let others = ["deployments", "replicasets", "persistentvolumes"];
    path.rsplit('/').next().is_some_and(|plural| collections.contains(&plural) || others.contains(&plural))
}

fn missing() -> (u16, Value) {
    status(404, "NotFound", "no such object")
}

/// An error in the words of the API server.
pub fn status(code: u16, reason: &str, message: &str) -> (u16, Value) {
    (code, json!({"kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message}))
}

/// A problem that returns an error of the API server.
pub fn refuse<M>(code: u16, message: &str) -> Fault<M> {
    Fault::Answer(code, status(code, "", message).1)
}
