//! Sets up what all cluster commands share: the connection flags, the client and its sessions, logging, and signal
//! handling.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use clap::{ArgAction, Args};
use noderotation_core::{
    api::{keys::DEFAULT_NAMESPACE, safe_text::shell_word},
    rotation::context::{Config, LookAhead},
};

use super::{
    cluster_flags::ClusterFlags,
    exit::{CommandError, ExitCode, fail, wants_json},
    pool_filter::PoolFilterArgs,
    preview,
    screen::has_color,
    setup::SetupArgs,
    value_parsers,
};
use crate::{
    cluster::{Cluster, Failure},
    kube::{
        call::chain,
        clock::{Clock, TRUSTED},
        connect::{ConnectError, Target, connect},
        lease::Record,
        session::{Session, SessionSettings},
        stop::{Signal, Stop},
    },
    pass::Look,
    report::{log, log::LogFormat},
};

/// The time limit of each session of an interactive command.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The default log filter of interactive commands. The client library's log would only repeat the command's error.
const FILTER: &str = "warn,kube_client=off";
/// The heading of the connection flags in `--help`.
const CONNECTION: &str = "Connection";
/// The error of a command if the CRD is missing. A pass only advises applying the CRD, because it is already running.
const NOT_INSTALLED: &str = "noderotation is not installed: the cluster has no RotationPolicy CRD. If this is the right cluster, \
                             install the CRD, RBAC and CronJob with kustomize or Helm (see docs/install.md). \
                             `noderotation nodes` works without an installation";

/// The flags that select a cluster and describe how its passes are configured.
#[derive(Debug, Clone, Args)]
pub(crate) struct ClusterAccessArgs {
    #[command(flatten)]
    pub setup: SetupArgs,

    #[command(flatten)]
    pub connection: ConnectionArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ConnectionArgs {
    /// The kubeconfig to use instead of $KUBECONFIG or ~/.kube/config
    ///
    /// Inside a Pod, the Pod's ServiceAccount is used unless you set --kubeconfig, --context or $KUBECONFIG.
    #[arg(long, value_name = "FILE", env = "NODEROTATION_KUBECONFIG", help_heading = CONNECTION)]
    pub kubeconfig: Option<PathBuf>,

    /// The kubeconfig context to use instead of the current context
    #[arg(long, value_name = "NAME", env = "NODEROTATION_CONTEXT", action = ArgAction::Set, help_heading = CONNECTION)]
    pub context: Vec<String>,

    /// The user to impersonate, such as system:serviceaccount:NAMESPACE:NAME
    #[arg(long = "as", value_name = "USER", env = "NODEROTATION_AS", help_heading = CONNECTION)]
    impersonate: Option<String>,

    /// The timeout of each request to the API server [default: 15s for reads, 10s for writes]
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_timeout, env = "NODEROTATION_REQUEST_TIMEOUT", help_heading = CONNECTION)]
    pub request_timeout: Option<Duration>,
}

/// A client for one cluster, from which a command opens sessions. Creating it sends no request.
#[derive(Clone)]
pub(crate) struct Connection {
    client: kube::Client,
    /// The API server's URL, for messages.
    server: String,
    /// The kubeconfig context from which the client was built. `None` for a Pod's own ServiceAccount.
    context: Option<String>,
    /// The namespace, time limits and stop signal of each session.
    pub settings: SessionSettings,
    pub setup: SetupArgs,
    /// The clock shared by all sessions from [`Self::unchecked_session`].
    clock: Arc<Clock>,
    /// See [`Session::with_implicit_rollouts`].
    are_rollouts_implicit: bool,
}

/// The clock for log timestamps. While it is unset, the local time is used.
pub(crate) type LogClock = Arc<OnceLock<Arc<Clock>>>;

/// The result of reading the Lease. `Ok(None)` means that it doesn't exist.
pub(crate) type Lease = Result<Option<Record>, Failure>;

impl ClusterAccessArgs {
    /// Builds a client from the kubeconfig, and returns it with the API server's URL.
    pub(crate) async fn connect(&self) -> Result<(kube::Client, String), ConnectError> {
        connect(&self.target()).await.map(|(client, server, _)| (client, server))
    }

    /// Returns the kubeconfig, context and impersonated user that the flags select.
    pub(crate) fn target(&self) -> Target {
        let ConnectionArgs { kubeconfig, mut context, impersonate, .. } = self.connection.clone();
        Target { kubeconfig, context: context.pop(), impersonate }
    }

    /// Returns the flags that a printed command must repeat. The default namespace needs none, unless a variable sets another.
    pub(super) fn cluster_flags(&self) -> ClusterFlags {
        let Target { kubeconfig, context, .. } = self.target();
        let namespace = &self.setup.namespace;
        let is_default = namespace == DEFAULT_NAMESPACE && std::env::var_os("NODEROTATION_NAMESPACE").is_none();
        ClusterFlags {
            kubeconfig: kubeconfig.map(|path| shell_word(&path.to_string_lossy()).into()),
            context: context.map(|name| shell_word(&name).into()),
            namespace: (!is_default).then(|| shell_word(namespace).into()),
        }
    }

    /// Connects to the cluster, runs `command` with logging and signal handling, and returns its exit code.
    pub(crate) fn run(&self, command: impl AsyncFnOnce(&Connection) -> Result<ExitCode, CommandError>) -> ExitCode {
        self.cluster_flags().set_as_given();
        run_interactive(async |stop| command(&self.reach(stop).await?).await)
    }

    /// Builds the client for the selected cluster, without sending a request. A failure has exit code 3.
    pub(crate) async fn reach(&self, stop: &Stop) -> Result<Connection, CommandError> {
        let (client, server, context) = connect(&self.target()).await.map_err(|error| fail(ExitCode::NotConnected, &chain(&error)))?;
        Ok(Connection {
            client,
            server,
            context,
            settings: self.settings(SESSION_TIMEOUT, stop),
            setup: self.setup.clone(),
            clock: Arc::new(Clock::local()),
            are_rollouts_implicit: false,
        })
    }

    /// Returns the namespace and timeouts for an API session, from the flags and the given time limit and stop signal.
    pub(crate) fn settings(&self, deadline: Duration, stop: &Stop) -> SessionSettings {
        let request_timeout = self.connection.request_timeout;
        SessionSettings { namespace: self.setup.namespace.clone(), deadline, request_timeout, apart: TRUSTED, stop: stop.clone() }
    }
}

impl Connection {
    /// Returns the cluster's name for a prompt: its kubeconfig context, and the URL of its API server.
    pub(super) fn cluster_label(&self) -> String {
        format!("{} ({})", self.context.as_deref().unwrap_or("in-cluster"), self.server)
    }

    /// Returns the kubeconfig context, or `None` in a Pod.
    pub(super) fn context_name(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// Returns a copy whose unchecked sessions have [`Session::with_implicit_rollouts`].
    pub(super) fn with_implicit_rollouts(&self, are_rollouts_implicit: bool) -> Self {
        Self { are_rollouts_implicit, ..self.clone() }
    }

    /// Opens a session after checking that the required APIs are readable. The check also sets its clock to the
    /// server's time.
    pub(crate) async fn session(&self) -> Result<Session, CommandError> {
        Session::open(self.client.clone(), self.settings.clone()).await.map_err(|error| self.preflight_error(&error))
    }

    /// Returns the pass settings that the CronJob recorded on the Lease, overridden by this command's flags. If the
    /// Lease is missing or unreadable, only the flags apply.
    pub(crate) async fn config(&self, session: &Session) -> Config {
        self.setup.config_over(session.lease().await.ok().flatten().and_then(|record| record.setup()))
    }

    /// Reads the cluster and computes the next step of each selected NodePool as a pass would, without writing. Returns
    /// the objects and steps, the result of reading the Lease, and the pass settings after `adjust` has changed them.
    ///
    /// The preflight check runs in parallel with the first reads, which saves one round trip.
    pub(crate) async fn look(
        &self,
        filter: &PoolFilterArgs,
        adjust: impl FnOnce(Config) -> Config,
    ) -> Result<(Look, Lease, Config), CommandError> {
        let session = self.unchecked_session();
        let (preflight, view) = futures::join!(session.preflight(), session.load());
        // Report the preflight's error first, because it is more specific.
        preflight.map_err(|error| self.preflight_error(&error))?;
        let view = view?;
        let config = adjust(Config { look_ahead: LookAhead::OnlyPace, ..self.config(&session).await });
        let selected = BTreeSet::from_iter(view.pools.keys().filter(|pool| filter.has(&view, pool)).cloned());
        let look = preview::decide(&session, view, &config, |pool| selected.contains(pool)).await;
        Ok((filter.select(look)?, session.lease().await, config))
    }

    /// Returns a new API session without the preflight check that the required APIs are readable.
    pub(crate) fn unchecked_session(&self) -> Session {
        Session::begin(self.client.clone(), self.settings.clone())
            .with_clock(Arc::clone(&self.clock))
            .with_implicit_rollouts(self.are_rollouts_implicit)
    }

    /// Converts a failed preflight check or first read into a command error with exit code 3 and the server's URL.
    pub(crate) fn preflight_error(&self, error: &Failure) -> CommandError {
        let is_not_installed = matches!(error, Failure::NotInstalled(_));
        let why = if is_not_installed { NOT_INSTALLED.into() } else { chain(error) };
        let mut command_error = fail(ExitCode::NotConnected, &format!("{}: {why}", self.server));
        command_error.is_not_installed = is_not_installed;
        command_error
    }
}

/// Runs a command that makes its own connections, and prints its error if it fails. A signal overrides the exit code.
pub(crate) fn run_interactive(command: impl AsyncFnOnce(&Stop) -> Result<ExitCode, CommandError>) -> ExitCode {
    start(if wants_json() { LogFormat::Json } else { LogFormat::Text }, FILTER, async |stop, _| {
        let code = command(stop).await.unwrap_or_else(CommandError::report);
        stop.requested().map_or(code, ExitCode::from)
    })
}

/// Sets up logging, the async runtime and signal handlers, and runs `command` to completion. `filter` is the log filter
/// unless `NODEROTATION_LOG` is set.
pub(crate) fn start(format: LogFormat, filter: &str, command: impl AsyncFnOnce(&Stop, &LogClock) -> ExitCode) -> ExitCode {
    let clock = LogClock::default();
    let (local, server_clock) = (Clock::local(), Arc::clone(&clock));
    let now = move || server_clock.get().map_or_else(|| local.now(), |clock| clock.now());
    let given = std::env::var(log::FILTER_VARIABLE).ok().filter(|given| !given.is_empty());
    if let Err(error) = log::init(format, given.as_deref().unwrap_or(filter), has_color(&std::io::stderr()), now) {
        return fail(ExitCode::Usage, &chain(&error)).report();
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(ExitCode::Failed, &format!("can't start the async runtime: {error}")).report(),
    };
    let code = runtime.block_on(async {
        match Stop::on_signals() {
            Ok(stop) => command(&stop, &clock).await,
            Err(error) => fail(ExitCode::Failed, &format!("can't install handlers for SIGINT and SIGTERM: {error}")).report(),
        }
    });
    // A normal shutdown would block until any pending DNS lookup finishes.
    runtime.shutdown_background();
    code
}

impl From<Signal> for ExitCode {
    fn from(signal: Signal) -> Self {
        match signal {
            Signal::Interrupt => Self::Interrupted,
            Signal::Terminate => Self::Terminated,
        }
    }
}
