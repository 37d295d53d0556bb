//! The names under which modules appear in the log and in `RUST_LOG`.
//!
//! Operators' filters rely on these names, so they do not follow the crates: all of the node is below `server`, as
//! in release 957ac83a.

/// The beginning of a module's path, and the name that replaces it. The first row that matches counts.
const NAMES: &[(&str, &str)] = &[
    ("broker::fetch", "server::handle::records::fetch"),
    (
        "broker::outbound::connection",
        "server::inter_broker::broker_connection",
    ),
    ("broker::outbound", "server::inter_broker"),
    ("broker::peers", "server::coordination::broker_connections"),
    ("broker::produce", "server::handle::records::produce"),
    (
        "broker::replica_fetcher",
        "server::inter_broker::replica_fetcher",
    ),
    ("broker", "server"),
    ("cluster", "server"),
    ("logging", "server::logging"),
    ("node::state", "server::node"),
    ("node", "server"),
    (
        "server::reconfigure_listeners",
        "server::listeners::reconfigure",
    ),
    ("zk_mode", "server::zk"),
];

/// The name of the module with this path.
pub fn name_of(module: &str) -> String {
    let renamed =
        |(path, name): &(&str, &str)| Some(format!("{name}{}", module.strip_prefix(path)?));
    NAMES
        .iter()
        .find_map(renamed)
        .unwrap_or_else(|| module.to_owned())
}

/// The paths that the modules below `name` may begin with.
pub(crate) fn paths_of(name: &str) -> impl Iterator<Item = String> {
    NAMES
        .iter()
        .filter_map(move |(path, of_path)| match name.strip_prefix(of_path) {
            Some(rest) => Some(format!("{path}{rest}")),
            None => of_path.starts_with(name).then(|| (*path).to_owned()),
        })
}

/// Adds the same directives for the paths of the modules that `directives` name.
pub(crate) fn with_paths(directives: &str) -> String {
    let named = directives.split(',').map(str::trim);
    let named = named.map(|it| it.split_at(it.find(['=', '[']).unwrap_or(it.len())));
    let mut named: Vec<_> = named.filter(|(name, _)| !name.is_empty()).collect();
    // Of two directives for one path the later one counts, which must be that of the longer name.
    named.sort_by_key(|(name, _)| name.len());
    let added = named.into_iter();
    let added =
        added.flat_map(|(name, level)| paths_of(name).map(move |path| format!("{path}{level},")));
    added.collect::<String>() + directives
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_of_all_crates_are_named_below_server() {
        for (module, name) in [
            ("broker::connection", "server::connection"),
            (
                "broker::fetch::session",
                "server::handle::records::fetch::session",
            ),
            ("node::state::remote_logs", "server::node::remote_logs"),
            ("zk_mode", "server::zk"),
            ("server::start", "server::start"),
            ("engine::log", "engine::log"),
        ] {
            assert_eq!(name_of(module), name);
        }
    }

    #[test]
    fn the_directive_of_the_longest_name_counts() {
        let directives =
            with_paths("error,server::handle=debug,server=warn,server::zk::controller");
        let last = |path| {
            directives
                .rsplit(',')
                .find(|it| it.split('=').next() == Some(path))
        };
        assert_eq!(last("broker"), Some("broker=warn"));
        assert_eq!(last("broker::produce"), Some("broker::produce=debug"));
        assert_eq!(last("zk_mode::controller"), Some("zk_mode::controller"));
        assert_eq!(with_paths("info,engine=debug"), "info,engine=debug");
    }
}
