//! Opens and closes listeners when `listeners` changes at run time (KIP-226). A listener with a new
//! name is opened; one whose name was removed is closed with its connections. One that was removed and added with
//! other security settings between two checks is closed and opened again.
//!
//! A broker in ZooKeeper mode also registers changed `advertised.listeners`, once they are open. If
//! the port of an existing name changes, it listens on both until the next start, so that it is reached
//! at whichever is advertised. On a standalone node that change has no effect, as in Kafka.
//!
//! This runs on the metadata shard, which accepts connections.

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::connection::registry::ConnectionRegistry;
use broker::listeners::accept::{Acceptor, BoundListener};
use broker::listeners::{accept, advertised};
use broker::shard::Shard;
use config::{ListenerEndpoint, ServerConfig};
use node::state::listener_security::ListenerSecurity;
use zk_mode::update_endpoints;

/// How often the settings are checked.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);

struct OpenListener {
    name: String,
    /// The port that was bound.
    port: u16,
    number: usize,
    accepting: Rc<Acceptor>,
}

/// Accepts connections on the bound listeners, and applies later changes.
pub fn start(shard: &Rc<Shard>, bound: Vec<BoundListener>) {
    // A standalone node binds the listeners of its file before it has read which were removed at run time.
    let is_loaded = |it: &BoundListener| {
        let security = &shard.node.listener_security;
        security.of(&it.listener.name).is_some()
    };
    let open = bound.into_iter().filter(is_loaded);
    let open = open.map(|bound| accept(shard, bound));
    ring::spawn(follow(shard.clone(), open.collect(), shard.live()));
}

fn accept(shard: &Rc<Shard>, bound: BoundListener) -> OpenListener {
    let (name, port) = bound.port();
    if let Ok(address) = bound.socket.local_addr() {
        tracing::info!("listening on {name}://{address}");
        let addresses = &shard.node.listener_addresses;
        (addresses.lock().expect("lock poisoned")).insert(name.clone(), address);
    }
    let number = shard.node.listener_names.number(&name);
    OpenListener {
        name,
        port,
        number,
        accepting: accept::start_accepting(shard, number, bound.socket),
    }
}

/// `advertising` is the configuration whose listeners are advertised.
async fn follow(shard: Rc<Shard>, mut open: Vec<OpenListener>, mut advertising: Arc<ServerConfig>) {
    let is_zk_broker = shard.node.zk_broker().is_some();
    let is_open = |open: &[OpenListener], listener: &ListenerEndpoint| {
        let has_port = |one: &OpenListener| !is_zk_broker || [0, one.port].contains(&listener.port);
        open.iter()
            .any(|one| one.name == listener.name && has_port(one))
    };
    let mut failed = HashSet::new();
    let mut changed = None;
    while !shard.is_stopping() {
        let live = shard.live();
        open.retain(|one| {
            let loaded = shard.node.listener_security.of(&one.name);
            let both = loaded.zip(live.listener_security.get(&one.name));
            let stays = both.is_some_and(|(it, live)| it.settings.differs_only_in_stores(live));
            if !stays {
                close(&shard, one);
            }
            stays
        });
        failed.retain(|text: &String| live.listeners.iter().any(|live| live.to_string() == *text));
        for listener in &live.listeners {
            if is_open(&open, listener) {
                continue;
            }
            match load_and_bind(&shard, live.clone(), listener.clone()).await {
                Ok(bound) => open.push(accept(&shard, bound)),
                Err(error) if failed.insert(listener.to_string()) => {
                    tracing::error!(%error, "could not open a listener; retrying");
                }
                Err(_) => {}
            }
        }
        let are_open = live.listeners.iter().all(|it| is_open(&open, it));
        if is_zk_broker && are_open && live.advertised_listeners != advertising.advertised_listeners
        {
            let ports = open.iter().map(|it| (it.name.clone(), it.port)).collect();
            advertising = live.clone();
            let found =
                ring::offload_concurrent(move || advertised::endpoints(&live, &ports)).await;
            changed = Some(update_endpoints::ReconfiguredAdvertisedEndpoints::new(
                found,
            ));
        }
        if let Some(changed) = &mut changed {
            changed.register(&shard).await;
        }
        ring::timer::sleep(SETTINGS_INTERVAL).await;
    }
}

/// A listener that only gets another port keeps its stores and logins.
async fn load_and_bind(
    shard: &Shard,
    config: Arc<ServerConfig>,
    listener: ListenerEndpoint,
) -> Result<BoundListener, String> {
    let is_loaded = shard.node.listener_security.of(&listener.name).is_some();
    // Not on a thread of low priority, which the threads of OAUTHBEARER would inherit.
    let opened = ring::offload_concurrent(move || {
        let security = (!is_loaded).then(|| ListenerSecurity::load(&config, &listener.name));
        let security = security.transpose().map_err(|error| error.to_string())?;
        let bound = accept::bind_one(&listener, &config).map_err(|error| error.to_string())?;
        Ok::<_, String>((security, bound))
    });
    let (security, bound) = opened.await?;
    if let Some(security) = security {
        shard.node.listener_security.insert(security);
    }
    Ok(bound)
}

fn close(shard: &Rc<Shard>, closed: &OpenListener) {
    tracing::info!(listener = closed.name, "closed a listener");
    let addresses = &shard.node.listener_addresses;
    (addresses.lock().expect("lock poisoned")).remove(&closed.name);
    closed.accepting.end();
    shard.node.listener_security.remove(&closed.name);
    let number = closed.number;
    for to in shard.ids() {
        shard.post_to(to, move |there| {
            ConnectionRegistry::of(there).close_of_listener(number);
        });
    }
}
