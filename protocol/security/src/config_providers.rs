//! Replaces `${PROVIDER:[PATH:]KEY}` in settings, as Kafka's three config providers do (KIP-421, KIP-887, KIP-993).
//!
//! Must only get the settings of the process's own files and options, never those of a request (CVE-2024-31141).
//! What a provider returns is not searched for references, and is in no message.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use fancy_regex::Regex;

use crate::java_pattern::CompiledJavaRegex;
use crate::jvm::Jvm;

/// The key that lists the names of the providers.
pub const PROVIDERS_KEY: &str = "config.providers";
/// The JVM's option that lists the only classes that may be used.
const ALLOWED_CLASSES: &str = "org.apache.kafka.automatic.config.providers";
const REFERENCE: &str = r"\$\{(?<provider>[^}:]*):(?:(?<path>[^}:]*):)?(?<key>[^}]*)\}";
const FILE_BYTES_MAX: usize = 16 << 20;

/// A reference to a listed provider that has no value. It stays in its setting as it was written.
#[derive(Debug)]
pub struct Unresolved {
    /// The key of the setting.
    pub key: String,
    reference: String,
    cause: String,
}

struct Provider<'a> {
    name: &'a str,
    settings: &'a BTreeMap<String, String>,
    variable: &'a dyn Fn(&str) -> Option<String>,
}

/// Whether a key lists or configures providers.
pub fn is_provider_key(key: &str) -> bool {
    let rest = key.strip_prefix(PROVIDERS_KEY);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Replaces the references to the providers that the settings list. Blocks while it reads files.
#[must_use]
pub fn resolve(settings: &mut BTreeMap<String, String>) -> Vec<Unresolved> {
    resolve_with(settings, &|name| std::env::var(name).ok())
}

/// Like [`resolve`], with a function that looks up environment variables.
pub fn resolve_with(
    settings: &mut BTreeMap<String, String>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Vec<Unresolved> {
    let Some(names) = settings.get(PROVIDERS_KEY).cloned() else {
        return Vec::new();
    };
    let pattern = Regex::new(REFERENCE).expect("the pattern is valid");
    let (written, mut unresolved) = (settings.clone(), Vec::new());
    for (key, text) in written.iter().filter(|(key, _)| !is_provider_key(key)) {
        let (mut resolved, mut copied) = (String::new(), 0);
        for found in pattern.captures_iter(text.as_str()).flatten() {
            let part = |name: &str| found.name(name).map_or("", |it| it.as_str());
            let (name, reference) = (part("provider"), found.get(0).expect("it is the match"));
            if !items(&names).any(|listed| listed == name) {
                continue;
            }
            let provider = Provider {
                name,
                settings: &written,
                variable,
            };
            match provider.value(part("path"), part("key")) {
                Ok(value) => {
                    resolved.extend([&text[copied..reference.start()], &value]);
                    copied = reference.end();
                }
                Err(cause) => unresolved.push(Unresolved {
                    key: key.clone(),
                    reference: reference.as_str().to_owned(),
                    cause,
                }),
            }
        }
        settings.insert(key.clone(), resolved + &text[copied..]);
    }
    unresolved
}

impl fmt::Display for Unresolved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {} has no value: {}",
            self.key, self.reference, self.cause
        )
    }
}

impl Provider<'_> {
    fn value(&self, path: &str, key: &str) -> Result<String, String> {
        let (class_key, class) = self.setting("class");
        let class = class.ok_or_else(|| format!("{class_key} is not set"))?;
        let jvm = Jvm::read(self.variable, &|path| std::fs::read(path))?;
        let allowed = jvm.option(ALLOWED_CLASSES).map(|it| it.value.as_str());
        if allowed.is_some_and(|list| !items(list).any(|it| it == class)) {
            return Err(format!(
                "{class} is not among {ALLOWED_CLASSES} in the JVM's options"
            ));
        }
        match class {
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
            | "io.strimzi.kafka.EnvVarConfigProvider" => self.of_environment(path, key),
            "org.apache.kafka.common.config.provider.FileConfigProvider" => {
                let mut pairs = text::properties::parse(&read(&self.allowed(path)?)?)?;
                pairs
                    .remove(key)
                    .ok_or_else(|| "the file does not have this key".to_owned())
            }
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider" => {
                if key.contains('/') {
                    return Err("the key must name a file of the directory itself".to_owned());
                }
                let content = read(&self.allowed(path)?.join(key))?;
                Ok(String::from_utf8_lossy(&content).into_owned())
            }
            _ => Err(format!(
                "{class_key}={class}: Java classes cannot be loaded. Use Kafka's EnvVarConfigProvider, \
                 FileConfigProvider or DirectoryConfigProvider, with its package"
            )),
        }
    }

    fn of_environment(&self, path: &str, name: &str) -> Result<String, String> {
        if !path.is_empty() {
            return Err("a variable has no path and no default".to_owned());
        }
        if let (key, Some(pattern)) = self.setting("param.allowlist.pattern") {
            let matches = CompiledJavaRegex::whole(pattern).and_then(|it| it.matches(name));
            if !matches.map_err(|cause| format!("{key}: {cause}"))? {
                return Err(format!("the name does not match {key}"));
            }
        }
        (self.variable)(name).ok_or_else(|| "the variable is not set".to_owned())
    }

    /// Returns the path to open. As in Kafka, links are followed: Kubernetes mounts each secret as one.
    fn allowed(&self, path: &str) -> Result<PathBuf, String> {
        if path.is_empty() {
            return Err(format!("write it as ${{{}:PATH:KEY}}", self.name));
        }
        let (key, roots) = self.setting("param.allowed.paths");
        let Some(roots) = roots.filter(|roots| !roots.is_empty()) else {
            return Ok(path.into());
        };
        let roots = || items(roots).filter_map(normalized);
        let path = normalized(path).filter(|path| roots().any(|root| path.starts_with(root)));
        path.ok_or_else(|| format!("it is not within the absolute paths of {key}"))
    }

    /// The whole key, and its value.
    fn setting(&self, ending: &str) -> (String, Option<&str>) {
        let key = format!("{PROVIDERS_KEY}.{}.{ending}", self.name);
        let value = self.settings.get(&key).map(|value| value.trim());
        (key, value)
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// The path without `.` and `..`; `None` if it is relative.
fn normalized(path: &str) -> Option<PathBuf> {
    let mut normal = PathBuf::new();
    for component in Path::new(path).components() {
        if component == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(component);
        }
    }
    normal.is_absolute().then_some(normal)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let (mut bytes, limit) = (Vec::new(), FILE_BYTES_MAX as u64 + 1);
    match File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
        Ok(..=FILE_BYTES_MAX) => Ok(bytes),
        Ok(_) => Err("the file is larger than 16 MiB".to_owned()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: &str = "config.providers=e, f,d,own,bare
        config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
        config.providers.e.param.allowlist.pattern=A|UNSET
        config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
        config.providers.f.param.allowed.paths=~/other,~/in
        config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
        config.providers.d.param.allowed.paths=~/in
        config.providers.own.class=com.example.Own";

    /// `~` is a directory of the test.
    fn resolved(value: &str, jvm_options: &str) -> Result<String, String> {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("in")).unwrap();
        for file in ["in/f", "inner"] {
            std::fs::write(root.path().join(file), "a=ä\nb\\:c=${e:A}\n").unwrap();
        }
        let text = format!("{SETTINGS}\nv={value}").replace('~', root.path().to_str().unwrap());
        let mut settings = text::properties::parse(text.as_bytes()).unwrap();
        let variables = BTreeMap::from([("A", "$1\\"), ("AB", "b"), ("KAFKA_OPTS", jvm_options)]);
        let variable = |name: &str| variables.get(name).map(|it| it.to_string());
        match resolve_with(&mut settings, &variable).first() {
            Some(unresolved) => Err(unresolved.to_string()),
            None => Ok(settings["v"].clone()),
        }
    }

    #[test]
    fn references_are_replaced_once() {
        for (value, expected) in [
            ("<${e:A}|${e::A}>", "<$1\\|$1\\>"),
            ("${f:~/in/../in/f:a}", "ä"),
            ("${f:~/in/f:b:c}", "${e:A}"),
            ("${d:~/in:f}", "a=ä\nb\\:c=${e:A}\n"),
            ("${A}${x:A}${x${e:A}}${e:A", "${A}${x:A}${x${e:A}}${e:A"),
        ] {
            assert_eq!(resolved(value, "").as_deref(), Ok(expected));
        }
    }

    #[test]
    fn what_is_missing_or_not_allowed_is_reported() {
        for (value, expected) in [
            ("${e:AB}", "allowlist.pattern"),
            ("${e:UNSET}", "not set"),
            ("${e:A:default}", "no default"),
            ("${f:a}", "${f:PATH:KEY}"),
            ("${f:~/in/f:z}", "does not have this key"),
            ("${f:~/in/none:a}", "cannot read"),
            ("${f:~/inner:a}", "allowed.paths"),
            ("${f:~/in/../inner:a}", "allowed.paths"),
            ("${d:~:inner}", "allowed.paths"),
            ("${d:~/in:../inner}", "of the directory itself"),
            ("${own:a}", "com.example.Own"),
            ("${bare:a}", "config.providers.bare.class is not set"),
        ] {
            let error = resolved(value, "").unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let error = resolved("${e:A}", &format!("-D{ALLOWED_CLASSES}=none")).unwrap_err();
        assert!(error.contains(ALLOWED_CLASSES), "{error}");
    }
}
