//! The JAAS file that KAFKA_OPTS names, as for Kafka's scripts.

use std::sync::OnceLock;

use text::jaas::{self, JaasLoginModuleEntry, JaasSection};
use text::jvm_options::JvmOptions;

use super::error::SaslSettingsError;

/// The sections of the file. A defect is reported only when a section is needed, since the file may
/// be meant for other programs. The default is no file.
pub struct JaasFile {
    options: JvmOptions,
    sections: Result<Vec<JaasSection>, String>,
}

/// The login modules of a setting or of a section.
pub(super) struct JaasEntry {
    /// The key, or the file and the section.
    pub origin: String,
    pub modules: Vec<JaasLoginModuleEntry>,
}

impl Default for JaasFile {
    fn default() -> Self {
        JaasFile {
            options: JvmOptions::default(),
            sections: Ok(Vec::new()),
        }
    }
}

impl JaasFile {
    /// The file of this process. Like a JVM it reads the file once: the first call blocks.
    pub fn of_process() -> &'static JaasFile {
        static FILE: OnceLock<JaasFile> = OnceLock::new();
        FILE.get_or_init(|| {
            let options = std::env::var_os("KAFKA_OPTS").unwrap_or_default();
            JaasFile::read(&options.to_string_lossy(), |path| std::fs::read(path))
        })
    }

    /// The file that the JVM's `options` name. `read` returns the content at a path.
    pub fn read(options: &str, read: impl FnOnce(&str) -> std::io::Result<Vec<u8>>) -> JaasFile {
        let options = JvmOptions::parse(options);
        let sections = options.jaas_file().map_or(Ok(Vec::new()), |path| {
            let content = read(path).map_err(|error| error.to_string())?;
            jaas::parse(&text::decode(&content)?)
        });
        JaasFile { options, sections }
    }

    pub(super) fn path(&self) -> Option<&str> {
        self.options.jaas_file()
    }

    /// The first of these sections that exists and has a module.
    pub(super) fn entry(&self, names: &[String]) -> Result<Option<JaasEntry>, SaslSettingsError> {
        let file = format!("{}, named by KAFKA_OPTS", self.path().unwrap_or_default());
        let sections = self.sections.as_ref();
        let sections = sections.map_err(|cause| SaslSettingsError::of(&file, cause))?;
        let find = |name: &String| {
            let mut used = sections.iter().filter(|it| !it.modules.is_empty());
            used.find(|section| section.name == *name)
        };
        let Some(section) = names.iter().find_map(find) else {
            return Ok(None);
        };
        let origin = format!("{file}: section {}", section.name);
        let mut modules = section.modules.clone();
        for value in modules.iter_mut().flat_map(|it| it.options.values_mut()) {
            let expanded = self.options.expand(value);
            *value = expanded.map_err(|cause| SaslSettingsError::of(&origin, cause))?;
        }
        Ok(Some(JaasEntry { origin, modules }))
    }
}

impl JaasEntry {
    /// The first module of a class.
    pub fn module(&self, class: &str) -> Option<&JaasLoginModuleEntry> {
        self.modules.iter().find(|module| module.class == class)
    }

    pub fn invalid(&self, cause: impl std::fmt::Display) -> SaslSettingsError {
        SaslSettingsError::of(&self.origin, cause)
    }
}
