//! Starts the JVMs of Kafka as its scripts do, with their flags and a heap of 1 GiB.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use generator::{BenchError, IoErrorContextExt, Result};

/// The start of the name of the broker's jar, such as kafka_2.13-4.4.0.jar.
const BROKER_JAR: &str = "kafka_2.";

/// The jars of a release of Kafka 4.
#[derive(Clone, Debug)]
pub struct KafkaJars {
    libs: PathBuf,
    /// Such as "4.4.0".
    pub version: String,
}

impl KafkaJars {
    /// Finds the release in `libs`.
    pub fn find(libs: PathBuf) -> Result<Self> {
        let unusable = |why: &str| {
            BenchError::Unusable(format!("{} {why}: run cargo xtask peers", libs.display()))
        };
        if !libs.is_dir() {
            return Err(unusable("does not exist"));
        }
        let files = fs::read_dir(&libs).context(format!("reading {}", libs.display()))?;
        let version = files.flatten().find_map(|file| {
            let name = file.file_name().into_string().ok()?;
            let (_scala, version) = name.strip_prefix(BROKER_JAR)?.split_once('-')?;
            Some(version.strip_suffix(".jar")?.to_owned())
        });
        match version {
            Some(version) if version.starts_with("4.") => Ok(Self { libs, version }),
            Some(version) => Err(unusable(&format!("has Kafka {version}, not Kafka 4"))),
            None => Err(unusable(&format!("has no {BROKER_JAR}*.jar"))),
        }
    }

    /// `kafka-server-start.sh` for a server with its files in `dir`.
    pub fn server(&self, dir: &Path, config: &Path) -> Result<Command> {
        let mut command = self.java(dir, "INFO")?;
        command
            .args(["-Xmx1G", "-Xms1G"])
            .args(["-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"])
            .arg("-XX:InitiatingHeapOccupancyPercent=35")
            .arg("-XX:+ExplicitGCInvokesConcurrent")
            .args(["-XX:MaxInlineLevel=15", "-Djava.awt.headless=true"])
            .arg(format!(
                "-Xlog:gc*:file={}:time,tags:filecount=10,filesize=100M",
                dir.join("gc.log").display()
            ))
            .arg("-Dcom.sun.management.jmxremote=true")
            .arg("-Dcom.sun.management.jmxremote.authenticate=false")
            .arg("-Dcom.sun.management.jmxremote.ssl=false")
            .arg(launch::KAFKA)
            .arg(config);
        Ok(command)
    }

    /// `kafka-storage.sh format`, which a KRaft server needs once before its first start.
    pub fn format_storage(&self, dir: &Path, config: &Path) -> Result<()> {
        let mut command = self.java(dir, "WARN")?;
        command.args(["-Xmx256M", "-XX:TieredStopAtLevel=1"]);
        format_storage_with(command.arg(launch::STORAGE_TOOL), config)
    }

    /// The beginning of a command that runs a class of the jars. Its logging settings are written to `dir`; it logs
    /// from `level` on.
    fn java(&self, dir: &Path, level: &str) -> Result<Command> {
        let logging = format!(
            "rootLogger={level}, out\n\
             appender.out.type=Console\n\
             appender.out.name=out\n\
             appender.out.target=SYSTEM_ERR\n\
             appender.out.layout.type=PatternLayout\n\
             appender.out.layout.pattern=[%d] %p %m (%c)%n\n"
        );
        let path = dir.join("log4j2.properties");
        fs::write(&path, logging).context("writing Kafka's logging settings")?;
        let mut command = Command::new("java");
        command.arg("-cp").arg(self.libs.join("*"));
        command.arg(format!("-Dlog4j2.configurationFile={}", path.display()));
        Ok(command)
    }
}

/// Formats the directories of a server with Kafka's or chiplog's storage tool.
pub fn format_storage_with(tool: &mut Command, config: &Path) -> Result<()> {
    tool.args(launch::FORMAT);
    let doing = format!("running {}", tool.get_program().display());
    let output = tool.arg(config).output().context(doing)?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr);
        return Err(BenchError::Unusable(format!(
            "the storage cannot be formatted: {said}"
        )));
    }
    Ok(())
}
