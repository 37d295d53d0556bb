//! The session with ZooKeeper, by the crate `zookeeper-client`.
//!
//! The crate gives a session up when it has had no contact for a while, but only ZooKeeper can end
//! one: after an outage of all servers the sessions live on. So a session that was given up is resumed
//! until ZooKeeper says that it has expired. Otherwise the broker would register again with a new
//! epoch, and the controller would move its leaderships away and back.

use std::cell::RefCell;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use controller::zookeeper::Znode;
use protocol::ids::TimestampMs;
use zookeeper_client::{
    Client, Connector, CreateMode, Error, MultiWriteError, MultiWriteResult, MultiWriter,
    OneshotWatcher, SessionState, Stat, StateWatcher,
};

use super::security::{Security, Trials};
use super::{
    Answer, Changed, Lifetime, Refused, SessionId, Step, Stored, ZooKeeper, ZooKeeperError,
};
use crate::config::ZooKeeperSettings;

/// The pause between attempts to connect.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long the end of the session is waited for. Without an answer ZooKeeper ends it later.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);

/// A session that is resumed or replaced until it is closed.
pub struct Session {
    settings: ZooKeeperSettings,
    security: Arc<Security>,
    /// `None` once the session is closed.
    client: Mutex<Option<Client>>,
    /// When the connection was lost; `None` if there is one.
    away_since: Mutex<Option<Instant>>,
}

/// Why the node cannot connect to ZooKeeper at startup.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConnectError {
    /// The servers cannot be used.
    #[error("zookeeper.connect={connect}: {why}")]
    Invalid {
        /// The configured servers.
        connect: String,
        /// The reason.
        why: String,
    },
    /// A file for encryption or for the login cannot be used.
    #[error("no session with ZooKeeper: {0}")]
    Security(String),
    /// No server answers.
    #[error(
        "no ZooKeeper server of zookeeper.connect={connect} has accepted a session within {} s: \
         {reasons}",
        within.as_secs_f64()
    )]
    NoAnswer {
        /// The configured servers.
        connect: String,
        /// The time allowed.
        within: Duration,
        /// What is known of the servers, or else what to check.
        reasons: String,
    },
}

impl Session {
    /// Opens a session and keeps it alive. Runs on the control thread.
    pub async fn open(settings: ZooKeeperSettings) -> Result<Arc<Session>, ConnectError> {
        let java_options = std::env::var_os("KAFKA_OPTS").unwrap_or_default();
        let security = Security::read(&settings, &java_options.to_string_lossy());
        let security = security.map_err(ConnectError::Security)?;
        let reasons = RefCell::new("check that they run and can be reached from here".to_owned());
        let within = settings.connection_timeout;
        let connecting = connect_first(&settings, &security, &reasons);
        let client = ring::timer::timeout(within, connecting).await;
        let client = client.unwrap_or_else(|_| {
            Err(ConnectError::NoAnswer {
                connect: settings.connect.clone(),
                within,
                reasons: reasons.take(),
            })
        })?;
        tracing::info!(
            servers = settings.connect,
            session = %client.session_id(),
            timeout_ms = client.session_timeout().as_millis() as u64,
            "connected to ZooKeeper"
        );
        let states = client.state_watcher();
        let session = Arc::new(Session {
            settings,
            security: Arc::new(security),
            client: Mutex::new(Some(client)),
            away_since: Mutex::default(),
        });
        ring::spawn(session.clone().keep(states));
        Ok(session)
    }

    /// Ends the session, and with it the registration of the broker.
    pub async fn close(&self) {
        let Some(client) = self.lock().take() else {
            return;
        };
        let states = client.state_watcher();
        drop(client);
        if ring::timer::timeout(CLOSE_WITHIN, self.given_up(states))
            .await
            .is_err()
        {
            tracing::warn!(
                "ZooKeeper has not confirmed the end of the session; it removes this broker from the \
                 cluster when the session expires"
            );
        }
    }

    /// Resumes or replaces the session whenever the crate has given it up.
    async fn keep(self: Arc<Session>, mut states: StateWatcher) {
        loop {
            self.given_up(states).await;
            let Some(client) = self.lock().clone() else {
                return;
            };
            tracing::info!(session = %client.session_id(), "resuming the session with ZooKeeper");
            let client = self.connect_again(client.into_session()).await;
            self.found();
            states = client.state_watcher();
            match &mut *self.lock() {
                Some(current) => *current = client,
                None => return,
            }
        }
    }

    async fn connect_again(&self, former: zookeeper_client::SessionInfo) -> Client {
        let mut former = Some(former);
        loop {
            let mut connector = connector(&self.settings);
            if let Some(session) = &former {
                connector = connector.with_session(session.clone());
            }
            match self
                .security
                .connect(connector, &self.settings.connect)
                .await
            {
                Ok(client) => return client,
                Err(Error::SessionExpired) => {
                    tracing::warn!(
                        "the session with ZooKeeper has expired, and this broker was removed from \
                         the cluster; registering it again"
                    );
                    former = None;
                }
                Err(_) => ring::timer::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Waits until the crate has given a session up, and logs when the connection is lost and found.
    async fn given_up(&self, mut states: StateWatcher) {
        let mut state = states.peek_state();
        while !state.is_terminated() {
            state = states.changed().await;
            match state {
                SessionState::Disconnected => self.lost(),
                SessionState::SyncConnected => self.found(),
                _ => {}
            }
        }
    }

    fn lost(&self) {
        let mut away_since = self.away_since.lock().expect("lock poisoned");
        if away_since.is_none() {
            *away_since = Some(Instant::now());
            tracing::warn!(
                servers = self.settings.connect,
                "lost the connection to ZooKeeper; clients are served, but changes of settings and of \
                 in-sync replicas wait until it is back"
            );
        }
    }

    fn found(&self) {
        let away_since = self.away_since.lock().expect("lock poisoned").take();
        if let Some(since) = away_since {
            let away_s = since.elapsed().as_secs_f64();
            tracing::info!(away_s, "connected to ZooKeeper again");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Client>> {
        self.client.lock().expect("lock poisoned")
    }

    /// Sends a request about a znode with the current session.
    fn ask<T, F>(&self, znode: &Znode, request: impl FnOnce(Client, String) -> F) -> Answer<T>
    where
        T: 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        match self.lock().clone() {
            Some(client) => {
                let path = znode.to_string();
                let answer = request(client, path.clone());
                Box::pin(async move { answer.await.map_err(|error| failed(0, &path, error)) })
            }
            None => Box::pin(async { Err(closed()) }),
        }
    }
}

fn connector(settings: &ZooKeeperSettings) -> Connector {
    Client::connector().with_session_timeout(settings.session_timeout)
}

/// Connects until that succeeds, or until it is certain that it cannot. Notes why it has not.
async fn connect_first(
    settings: &ZooKeeperSettings,
    security: &Security,
    reasons: &RefCell<String>,
) -> Result<Client, ConnectError> {
    let invalid = |why: String| ConnectError::Invalid {
        connect: settings.connect.clone(),
        why,
    };
    loop {
        let client = security
            .connect(connector(settings), &settings.connect)
            .await;
        match client {
            Ok(client) => match create_root(&client, security).await {
                Ok(()) => return Ok(client),
                Err(error) if is_unknown(&error) => {}
                Err(error) => {
                    let why = failed(0, client.path(), error);
                    return Err(invalid(why.to_string()));
                }
            },
            Err(error @ Error::BadArguments(_)) => return Err(invalid(error.to_string())),
            Err(Error::AuthFailed) => return Err(invalid(security.refused_login())),
            Err(_) => match security.trials(&settings.connect).await {
                Some(Trials { reasons, is_final }) if is_final => return Err(invalid(reasons)),
                Some(trials) => *reasons.borrow_mut() = trials.reasons,
                None => {}
            },
        }
        ring::timer::sleep(RETRY_AFTER).await;
    }
}

/// Creates the path of `zookeeper.connect` below which all znodes of the cluster are.
async fn create_root(client: &Client, security: &Security) -> Result<(), Error> {
    let path = client.path().to_owned();
    let at_root = client.clone().chroot("/");
    let client = at_root.expect("the root is a valid path");
    create_path(&client, &path, security).await
}

/// Creates a znode without content and its parents, unless they exist. An existing one is not created
/// again: whether this broker may create others beside it does not matter then.
async fn create_path(client: &Client, path: &str, security: &Security) -> Result<(), Error> {
    if client.check_stat(path).await?.is_some() {
        return Ok(());
    }
    let ends = path.match_indices('/').skip(1).map(|(end, _)| end);
    for end in ends.chain([path.len()]) {
        let path = &path[..end];
        if client.check_stat(path).await?.is_some() {
            continue;
        }
        let options = CreateMode::Persistent.with_acls(security.acls(path));
        match client.create(path, &[], &options).await {
            Ok(_) | Err(Error::NodeExists) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl ZooKeeper for Session {
    fn session(&self) -> SessionId {
        let client = self.lock();
        SessionId(client.as_ref().map_or(0, |client| client.session_id().0))
    }

    fn away_for(&self) -> Duration {
        let away_since = self.away_since.lock().expect("lock poisoned");
        away_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn read(&self, znode: &Znode) -> Answer<Option<Stored>> {
        self.ask(znode, |client, path| {
            let answer = client.get_data(&path);
            async {
                match answer.await {
                    Ok((data, stat)) => Ok(Some(stored(data, &stat))),
                    Err(Error::NoNode) => Ok(None),
                    Err(error) => Err(error),
                }
            }
        })
    }

    fn watch(&self, znode: &Znode) -> Answer<(Option<Stored>, Changed)> {
        let mut answer = self.ask(znode, |client, path| async move {
            loop {
                match client.get_and_watch_data(&path).await {
                    Ok((data, stat, watcher)) => {
                        return Ok((Some(stored(data, &stat)), changed(watcher)));
                    }
                    Err(Error::NoNode) => {}
                    Err(error) => return Err(error),
                }
                if let (None, watcher) = client.check_and_watch_stat(&path).await? {
                    return Ok((None, changed(watcher)));
                }
            }
        });
        // Polling sends the request, so that several can be under way.
        match answer
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(result) => Box::pin(std::future::ready(result)),
            Poll::Pending => answer,
        }
    }

    fn children(&self, znode: &Znode) -> Answer<Vec<Znode>> {
        let parent = znode.clone();
        self.ask(znode, |client, path| {
            let answer = client.get_children(&path);
            async move {
                match answer.await {
                    Ok((names, _)) => Ok(known_children(&parent, &names)),
                    Err(Error::NoNode) => Ok(Vec::new()),
                    Err(error) => Err(error),
                }
            }
        })
    }

    fn watch_children(&self, znode: &Znode) -> Answer<(Vec<Znode>, Changed)> {
        let parent = znode.clone();
        self.ask(znode, |client, path| async move {
            let (names, _, watcher) = client.get_and_watch_children(&path).await?;
            Ok((known_children(&parent, &names), changed(watcher)))
        })
    }

    fn write(&self, steps: Vec<Step>) -> Answer<Vec<Stored>> {
        let Some(client) = self.lock().clone() else {
            return Box::pin(async { Err(closed()) });
        };
        let security = self.security.clone();
        Box::pin(async move {
            let mut writer = client.new_multi_writer();
            for (index, step) in steps.iter().enumerate() {
                let added = add(&mut writer, step, &security);
                added.map_err(|error| failed(index, &step.path(), error))?;
            }
            let results = writer.commit().await.map_err(|error| {
                let (index, source) = match error {
                    MultiWriteError::OperationFailed { index, source } => (index, source),
                    MultiWriteError::RequestFailed { source } => (0, source),
                };
                let path = steps.get(index).map(Step::path).unwrap_or_default();
                failed(index, &path, source)
            })?;
            let replaced = results.into_iter().filter_map(|result| match result {
                MultiWriteResult::SetData { stat } => Some(stored(Vec::new(), &stat)),
                _ => None,
            });
            Ok(replaced.collect())
        })
    }

    fn create_parents(&self, znode: &Znode) -> Answer<()> {
        let security = self.security.clone();
        self.ask(znode, |client, path| async move {
            match path.rsplit_once('/') {
                Some((parent, _)) if !parent.is_empty() => {
                    create_path(&client, parent, &security).await
                }
                _ => Ok(()),
            }
        })
    }
}

fn add(writer: &mut MultiWriter<'_>, step: &Step, security: &Security) -> Result<(), Error> {
    let path = &step.path();
    let acls = security.acls(path);
    match step {
        Step::Create { data, lifetime, .. } => {
            let mode = match lifetime {
                Lifetime::Persistent => CreateMode::Persistent,
                Lifetime::Session => CreateMode::Ephemeral,
            };
            writer.add_create(path, data, &mode.with_acls(acls))
        }
        Step::Replace { data, version, .. } => writer.add_set_data(path, data, *version),
        Step::Delete(_) => writer.add_delete(path, None),
        Step::Check(_, version) => writer.add_check_version(path, *version),
        Step::Notify(_, data) => {
            let mode = CreateMode::PersistentSequential.with_acls(acls);
            writer.add_create(path, data, &mode)
        }
    }
}

fn stored(data: Vec<u8>, stat: &Stat) -> Stored {
    Stored {
        data,
        version: stat.version,
        created_by: stat.czxid,
        written_by: stat.mzxid,
        created_at: TimestampMs(stat.ctime),
        owner: (stat.ephemeral_owner != 0).then_some(SessionId(stat.ephemeral_owner)),
    }
}

/// The children that Kafka has; others are ignored.
fn known_children(parent: &Znode, names: &[String]) -> Vec<Znode> {
    names.iter().filter_map(|name| parent.child(name)).collect()
}

fn changed(watcher: OneshotWatcher) -> Changed {
    Box::pin(async {
        watcher.changed().await;
    })
}

fn closed() -> ZooKeeperError {
    failed(0, "", Error::ClientClosed)
}

fn failed(step: usize, path: &str, error: Error) -> ZooKeeperError {
    if is_unknown(&error) {
        return ZooKeeperError::Unknown(error.to_string());
    }
    let why = match error {
        Error::NoNode => Refused::Missing,
        Error::NodeExists => Refused::Exists,
        Error::BadVersion => Refused::Changed,
        Error::NoAuth => Refused::Forbidden(path.to_owned()),
        Error::InvalidAcl => Refused::Other(format!(
            "{path} cannot be protected as zookeeper.set.acl=true demands: ZooKeeper has not \
             authenticated this broker"
        )),
        other => Refused::Other(other.to_string()),
    };
    ZooKeeperError::Refused { step, why }
}

/// Whether the operation may have been carried out, or can be once the session is resumed.
fn is_unknown(error: &Error) -> bool {
    !matches!(
        error,
        Error::NoNode
            | Error::NodeExists
            | Error::BadVersion
            | Error::NotEmpty
            | Error::NoAuth
            | Error::InvalidAcl
            | Error::NoChildrenForEphemerals
            | Error::QuotaExceeded
            | Error::NotReadOnly
            | Error::Unimplemented
            | Error::MarshallingError
            | Error::BadArguments(_)
    )
}
