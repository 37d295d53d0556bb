//! The addresses that clients connect to (`advertised.listeners`). An empty host is replaced by the
//! name of this machine, and port 0 by the port that was bound.

use std::collections::HashMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc;
use std::time::Duration;
use std::{io, thread};

use config::{ListenerEndpoint, ServerConfig};
use controller::image::AdvertisedEndpoint;

/// The time allowed for the resolver. An unavailable name server takes 10 s for each query.
const RESOLVED_WITHIN: Duration = Duration::from_secs(30);

/// Returns the endpoints of a node whose listeners are bound, in the configured order. `ports` has
/// the bound port of each listener. Blocks on the resolver if a host is missing.
pub fn endpoints(config: &ServerConfig, ports: &HashMap<String, u16>) -> Vec<AdvertisedEndpoint> {
    let advertised = &config.advertised_listeners;
    let is_missing = |listener: &ListenerEndpoint| listener.host.is_empty();
    let host = advertised.iter().any(is_missing).then(|| {
        let short = dns_lookup::get_hostname().unwrap_or_else(|_| "localhost".into());
        host_name(short, RESOLVED_WITHIN, canonical_name)
    });
    let endpoint = |listener: &ListenerEndpoint| {
        let bound_port = || ports.get(&listener.name).copied();
        let port = Some(listener.port).filter(|port| *port != 0);
        let host = host.as_ref().filter(|_| is_missing(listener));
        AdvertisedEndpoint {
            name: listener.name.clone(),
            host: host.unwrap_or(&listener.host).clone(),
            port: port.or_else(bound_port).unwrap_or(0),
            security_protocol: listener.protocol.wire_id(),
        }
    };
    advertised.iter().map(endpoint).collect()
}

/// Returns the full name of the machine, or its short name if the resolver does not respond in time.
fn host_name(short: String, within: Duration, resolve: fn(&str) -> io::Result<String>) -> String {
    let (response, responded) = mpsc::channel();
    let name = short.clone();
    thread::spawn(move || response.send(resolve(&name)));
    let reason = match responded.recv_timeout(within) {
        Ok(Ok(full)) => {
            tracing::info!(host = full, "advertising the full name of this machine");
            return full;
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", within.as_secs()),
    };
    tracing::warn!(
        host = short,
        reason,
        "advertising the short name of this machine, since its full name is unknown; set \
         advertised.listeners if clients cannot resolve it"
    );
    short
}

/// As Java's `InetAddress.getLocalHost().getCanonicalHostName()`: the name of the machine's
/// address, if that name resolves to the address, otherwise the address. If the result is only
/// valid on this machine, `short` is returned, which other machines may be able to resolve.
fn canonical_name(short: &str) -> io::Result<String> {
    let addresses = |host: &str| -> io::Result<Vec<IpAddr>> {
        Ok((host, 0).to_socket_addrs()?.map(|it| it.ip()).collect())
    };
    let own = addresses(short)?;
    let address = own.iter().find(|it| it.is_ipv4()).or(own.first());
    let address = address.ok_or_else(|| io::Error::other("it has no address"))?;
    let has_address = |full: &String| addresses(full).is_ok_and(|all| all.contains(address));
    let full = dns_lookup::lookup_addr(address).ok().filter(has_address);
    let full = full.unwrap_or_else(|| address.to_string());
    let is_local =
        address.is_loopback() && (full.starts_with("localhost") || full.parse() == Ok(*address));
    Ok(if is_local { short.to_owned() } else { full })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_name_is_used_without_a_resolver() {
        let name = |within, resolve| host_name("kafka-0".into(), within, resolve);
        let long = Duration::from_secs(60);
        assert_eq!(name(long, |short| Ok(format!("{short}.ns"))), "kafka-0.ns");
        assert_eq!(
            name(long, |_| Err(io::Error::other("no answer"))),
            "kafka-0"
        );
        let never = |_: &str| loop {
            thread::park();
        };
        assert_eq!(name(Duration::from_millis(1), never), "kafka-0");
    }

    #[test]
    fn a_local_name_is_not_advertised() {
        assert_eq!(canonical_name("127.0.0.1").unwrap(), "127.0.0.1");
    }

    #[test]
    fn port_0_is_advertised_as_the_bound_port() {
        let listeners = "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.2:0";
        let config = ServerConfig::local([
            ("listeners", listeners),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT",
            ),
            (
                "advertised.listeners",
                "OTHER://elsewhere:0,PLAINTEXT://here:7",
            ),
        ]);
        let config = config.unwrap();
        let bound = crate::listeners::accept::bind(&config).unwrap();
        let port = bound[1].socket.local_addr().unwrap().port();
        let endpoints = endpoints(&config, &bound.iter().map(|it| it.port()).collect());
        let addresses = endpoints.iter().map(|it| (&*it.host, it.port));
        assert_eq!(
            addresses.collect::<Vec<_>>(),
            [("elsewhere", port), ("here", 7)]
        );
        assert_ne!(port, 0);
    }
}
