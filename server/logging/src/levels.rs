//! The log levels of each logger, changed at run time (KIP-412). Changes are lost at a restart.
//!
//! A logger is one of the program's crates, the authorizer, or `root` for all others. Five crates do not log: their
//! loggers stand for the modules of the server that work for them, and have the level of `server`
//! unless they have their own. The program that writes the log registers itself with [`on_change`].

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock};

use controller::ApiError;
use controller::alter_configs::AlterConfigOp;
use protocol::error::ErrorCode;

use crate::module_names;

/// The logger of everything without its own level.
const ROOT: &str = "root";
/// The logger of the authorizer's decisions, with Kafka's name.
pub const AUTHORIZER: &str = "kafka.authorizer.logger";
/// The module of the lines that name the authors of changes.
const AUDIT: &str = "server::audit";
/// The other loggers.
const LOGGERS: [&str; 8] = [
    "controller",
    "coordinator",
    "engine",
    AUTHORIZER,
    "protocol",
    "replication",
    "ring",
    "server",
];
/// The modules of the server that belong to another logger. Each is the beginning of a name in `module_names`.
const MODULES: &[(&str, &str)] = &[
    ("controller", "server::zk::controller"),
    ("controller", "server::metadata"),
    ("controller", "server::shard::partition_lifecycle"),
    ("coordinator", "server::coordination"),
    ("coordinator", "server::handle::groups"),
    ("coordinator", "server::handle::transactions"),
    ("protocol", "server::connection"),
    ("protocol", "server::request"),
    (
        "replication",
        "server::zk::control_requests::apply_leader_and_isr",
    ),
    ("replication", "server::inter_broker"),
    ("replication", "server::partition::advance_high_watermark"),
    ("replication", "server::partition::append_as_follower"),
    ("replication", "server::partition::admit_acks_all"),
    ("replication", "server::partition::follower_next_step"),
    ("replication", "server::partition::truncate_log"),
    ("ring", "server::listeners"),
    ("ring", "server::start::kernel_interface"),
    ("ring", "server::start::pin_shards"),
];
/// Kafka's levels, and those of this program's log.
const LEVELS: [(&str, &str); 6] = [
    ("DEBUG", "debug"),
    ("ERROR", "error"),
    ("FATAL", "error"),
    ("INFO", "info"),
    ("TRACE", "trace"),
    ("WARN", "warn"),
];

type LogLevelOverrides = BTreeMap<&'static str, &'static str>;
type LogFilterCallback = Box<dyn Fn(&str) + Send + Sync>;

static SET: Mutex<LogLevelOverrides> = Mutex::new(BTreeMap::new());
static LINES: OnceLock<(String, LogFilterCallback)> = OnceLock::new();

/// Registers the function that applies changed levels, which it gets as
/// `<level>,<logger>=<level>,...`. `given` has the initial levels in the same format.
pub fn on_change(given: &str, apply: impl Fn(&str) + Send + Sync + 'static) {
    // Only the first call counts.
    let _ = LINES.set((given.to_owned(), Box::new(apply)));
}

/// Adds directives for the modules of those loggers that have a level. A module's own directive comes
/// later, and so takes precedence.
pub fn with_modules(directives: &str) -> String {
    let of_modules = MODULES.iter().filter_map(|(logger, module)| {
        Some(format!("{module}={},", level_in(directives, logger)?))
    });
    module_names::with_paths(&(of_modules.collect::<String>() + directives))
}

/// The level that directives give to one logger.
fn level_in<'a>(directives: &'a str, logger: &str) -> Option<&'a str> {
    directives.rsplit(',').find_map(|directive| {
        let (name, level) = directive.split_once('=').unwrap_or((directive, "trace"));
        (name.trim() == logger).then_some(level.trim())
    })
}

fn set() -> MutexGuard<'static, LogLevelOverrides> {
    SET.lock().expect("lock poisoned")
}

fn given() -> &'static str {
    LINES.get().map_or("info", |(given, _)| given)
}

/// Returns all loggers with their levels.
pub fn all() -> Vec<(&'static str, &'static str)> {
    levels(given(), &set())
}

/// Changes levels, all or none. With `validate_only` the changes are only checked.
pub fn alter(changes: &[(String, AlterConfigOp)], validate_only: bool) -> Result<(), ApiError> {
    let mut set = set();
    let next = altered(&set, changes)?;
    if !validate_only {
        let directives = directives(given(), &next);
        *set = next;
        tracing::warn!("log levels are now {directives}");
        if let Some((_, apply)) = LINES.get() {
            apply(&keeping_audit(given(), &directives));
        }
    }
    Ok(())
}

/// If the lines about changes were on at the start they stay on, so that no client can hide what it does next.
fn keeping_audit(given: &str, directives: &str) -> String {
    let is_on = |level: &str| ["info", "debug", "trace"].contains(&&*level.to_ascii_lowercase());
    let at_start = levels(given, &LogLevelOverrides::new());
    let of_server = at_start.iter().find(|(logger, _)| *logger == "server");
    match level_in(given, AUDIT).or(of_server.map(|(_, level)| *level)) {
        Some(level) if is_on(level) => format!("{directives},{AUDIT}=info"),
        _ => directives.to_owned(),
    }
}

fn levels(given: &str, set: &LogLevelOverrides) -> Vec<(&'static str, &'static str)> {
    let named = |level: &str| {
        let is_it = |ours: &str| level.trim().eq_ignore_ascii_case(ours);
        let found = LEVELS.iter().find(|(_, ours)| is_it(ours));
        found.map(|(name, _)| *name)
    };
    let plain = given.split(',').find_map(named);
    let root = set.get(ROOT).copied().or(plain).unwrap_or("INFO");
    let in_effect = directives(given, set);
    let own = |logger: &str| {
        set.get(logger)
            .copied()
            .or_else(|| named(level_in(&in_effect, logger)?))
    };
    let loggers = LOGGERS.into_iter().map(|name| {
        let is_in_server = MODULES.iter().any(|(logger, _)| *logger == name);
        let inherited = own("server").filter(|_| is_in_server);
        (name, own(name).or(inherited).unwrap_or(root))
    });
    loggers.chain([(ROOT, root)]).collect()
}

fn altered(
    set: &LogLevelOverrides,
    changes: &[(String, AlterConfigOp)],
) -> Result<LogLevelOverrides, ApiError> {
    let mut next = set.clone();
    for (name, change) in changes {
        let reject = |code, text: String| Err(ApiError::new(code, text));
        let verb = match change {
            AlterConfigOp::Append(_) => "APPEND",
            AlterConfigOp::Subtract(_) => "SUBTRACT",
            AlterConfigOp::Set(_) | AlterConfigOp::Delete => "",
        };
        if !verb.is_empty() {
            let text = format!("{verb} operation is not allowed for the BROKER_LOGGER resource");
            return reject(ErrorCode::InvalidRequest, text);
        }
        let Some(logger) = LOGGERS.into_iter().chain([ROOT]).find(|it| it == name) else {
            let text = format!("Logger {name} does not exist!");
            return reject(ErrorCode::InvalidConfig, text);
        };
        match change {
            AlterConfigOp::Set(requested) => {
                let Some((level, _)) = LEVELS.iter().find(|(level, _)| level == requested) else {
                    let valid = LEVELS.map(|(level, _)| level).join(", ");
                    let text = format!(
                        "Cannot set the log level of {name} to {requested} as it is not a \
                         supported log level. Valid log levels are {valid}"
                    );
                    return reject(ErrorCode::InvalidConfig, text);
                };
                next.insert(logger, level);
            }
            _ if logger == ROOT => {
                let text = "Removing the log level of the root logger is not allowed";
                return reject(ErrorCode::InvalidRequest, text.to_owned());
            }
            _ => drop(next.remove(logger)),
        }
    }
    Ok(next)
}

fn directives(given: &str, set: &LogLevelOverrides) -> String {
    let ours = |level: &str| {
        let found = LEVELS.iter().find(|(name, _)| *name == level);
        found.map_or("info", |(_, ours)| *ours)
    };
    let root = set.get(ROOT).map_or(given, |level| ours(level));
    let own = set.iter().filter(|(logger, _)| **logger != ROOT);
    let own = own.map(|(logger, level)| format!(",{logger}={}", ours(level)));
    own.fold(root.to_owned(), |text, directive| text + &directive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_modules_of_loggers_exist() {
        let server = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (_, module) in MODULES {
            let mut paths = module_names::paths_of(module).chain([(*module).to_owned()]);
            let file = |path: String| {
                let file = path.replacen("::", "/src/", 1).replace("::", "/") + ".rs";
                server.join(file.trim_start_matches("server/"))
            };
            assert!(paths.any(|path| file(path).exists()), "{module}");
        }
    }

    #[test]
    fn loggers_of_crates_without_lines_stand_for_modules() {
        assert_eq!(with_modules("warn,engine=debug"), "warn,engine=debug");
        assert_eq!(
            with_modules("info,protocol=warn,protocol=debug"),
            module_names::with_paths(
                "server::connection=debug,server::request=debug,info,protocol=warn,protocol=debug"
            )
        );
        let shown = levels(
            "info,ring=warn",
            &LogLevelOverrides::from([("server", "DEBUG")]),
        );
        for level in [
            ("ring", "WARN"),
            ("controller", "DEBUG"),
            ("engine", "INFO"),
        ] {
            assert!(shown.contains(&level), "{shown:?}");
        }
    }

    #[test]
    fn lines_about_changes_are_kept_only_if_they_were_on() {
        for given in ["info", "warn,server=debug", "warn,server::audit=info"] {
            assert_eq!(keeping_audit(given, "error"), "error,server::audit=info");
        }
        for given in ["warn", "info,server=warn", "info,server::audit=warn"] {
            assert_eq!(keeping_audit(given, "error"), "error");
        }
    }

    #[test]
    fn levels_can_be_set_and_removed() {
        let change = |name: &str, change| (name.to_owned(), change);
        let to = |level: &str| AlterConfigOp::Set(level.to_owned());
        let none = LogLevelOverrides::new();
        let set = altered(
            &none,
            &[change("engine", to("TRACE")), change("root", to("FATAL"))],
        )
        .unwrap();
        assert_eq!(directives("info,ring=warn", &set), "error,engine=trace");
        assert_eq!(directives("info,ring=warn", &none), "info,ring=warn");
        let shown = levels("ring=warn,debug", &set);
        assert!(shown.contains(&("engine", "TRACE")) && shown.contains(&("server", "FATAL")));
        assert_eq!(
            levels("ring=warn,debug", &none).last(),
            Some(&("root", "DEBUG"))
        );
        let set = altered(&set, &[change("engine", AlterConfigOp::Delete)]).unwrap();
        assert_eq!(directives("info", &set), "error");
        for (name, wrong, code) in [
            ("kafka", to("INFO"), ErrorCode::InvalidConfig),
            ("engine", to("info"), ErrorCode::InvalidConfig),
            ("root", AlterConfigOp::Delete, ErrorCode::InvalidRequest),
            (
                "engine",
                AlterConfigOp::Append("INFO".to_owned()),
                ErrorCode::InvalidRequest,
            ),
        ] {
            let rejected = altered(&none, &[change(name, wrong)]).unwrap_err();
            assert_eq!(rejected.code, code, "{name}");
        }
    }
}
