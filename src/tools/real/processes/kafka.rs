//! Finds or installs Apache Kafka, and keeps what is made from its jars: the class archive, the
//! first metadata of a cluster, and our compiled Java source.

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io, thread};

use faultline_config::BrokerConfig;
use faultline_server::metadata::CLUSTER_ID;
use xxhash_rust::xxh3::xxh3_64;

use super::servers::{BOOTSTRAP, METADATA, spawn};

/// The version that is installed for each release, the newest first.
const VERSIONS: [&str; 5] = ["4.4.0", "4.3.2", "4.2.2", "4.1.2", "4.0.2"];

/// The classes of a server, already parsed. They save each server seconds of its start.
const ARCHIVE: &str = "classes.jsa";

/// One installation of Apache Kafka.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kafka {
    pub version: String,
    libs: PathBuf,
    cache: PathBuf,
}

/// Fails unless `program` is on the `PATH`.
pub(super) fn require(program: &str, purpose: &str) -> io::Result<()> {
    let is_there = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .any(|dir| dir.join(program).is_file());
    if is_there {
        Ok(())
    } else {
        Err(io::Error::other(format!("`{program}` is not on the PATH, and {purpose}")))
    }
}

impl Kafka {
    /// Returns the Kafka of `$KAFKA_HOME`, or else a release such as `4.0` from the cache, which is
    /// filled on demand. `say` announces the steps that take long.
    pub fn find(release: Option<&str>, say: &dyn Fn(&str)) -> io::Result<Kafka> {
        require("java", "Kafka needs Java 17 or later")?;
        require("cc", "a power loss of real brokers needs a C compiler")?;
        let cache = env::home_dir()
            .ok_or_else(|| io::Error::other("HOME is not set"))?
            .join(".cache/kafka-reference");
        let kafka = match env::var_os("KAFKA_HOME") {
            Some(home) => Kafka::given(&std::path::absolute(home)?, release, &cache)?,
            None => Kafka::installed(release, cache, say)?,
        };
        if !kafka.cache.join(ARCHIVE).exists() {
            say(&format!(
                "preparing Kafka {} for faster starts, which is needed once",
                kafka.version
            ));
            kafka.made(ARCHIVE, |work| kafka.archive(work))?;
        }
        Ok(kafka)
    }

    fn at(home: &Path, cache: PathBuf) -> Option<Kafka> {
        let libs = home.join("libs");
        let names =
            fs::read_dir(&libs).into_iter().flatten().flatten().map(|entry| entry.file_name());
        let version = names.filter_map(|name| {
            Some(name.to_str()?.strip_prefix("kafka-clients-")?.strip_suffix(".jar")?.to_owned())
        });
        Some(Kafka { version: version.max()?, libs, cache })
    }

    /// A user's installation may be read-only, so nothing is written into it.
    fn given(home: &Path, release: Option<&str>, cache: &Path) -> io::Result<Kafka> {
        let place = home.display();
        let kafka = Kafka::at(home, PathBuf::new()).ok_or_else(|| {
            io::Error::other(format!(
                "KAFKA_HOME is {place}, which has no libs/kafka-clients-*.jar"
            ))
        })?;
        let (version, wanted) = (&kafka.version, release.unwrap_or("4"));
        if !version.starts_with(&format!("{wanted}.")) {
            let why = format!(
                "KAFKA_HOME has Kafka {version}, not {wanted}.x; without it, that release is \
                 installed"
            );
            return Err(io::Error::other(why));
        }
        let cache = cache
            .join(format!("for-{version}-{:016x}", xxh3_64(home.as_os_str().as_encoded_bytes())));
        Ok(Kafka { cache, ..kafka })
    }

    /// Maven downloads the jars, so the user's mirrors and proxies apply.
    fn installed(
        release: Option<&str>,
        mut home: PathBuf,
        say: &dyn Fn(&str),
    ) -> io::Result<Kafka> {
        let version = VERSIONS
            .into_iter()
            .find(|version| release.is_none_or(|release| version.starts_with(release)));
        let version = version.ok_or_else(|| io::Error::other("the releases are 4.0 to 4.4"))?;
        // Older releases are in folders below the newest.
        home.extend(release.filter(|_| version != VERSIONS[0]));
        if let Some(kafka) = Kafka::at(&home, home.clone()) {
            return Ok(kafka);
        }
        require("mvn", "it installs Kafka; or set KAFKA_HOME to a download of Kafka")?;
        say(&format!("installing Kafka {version} from Maven Central into {}", home.display()));
        let kafka = Kafka { version: version.to_owned(), libs: home.join("libs"), cache: home };
        kafka.made("libs", |work| {
            fs::write(work.join("pom.xml"), include_str!("pom.xml"))?;
            let mut command = Command::new("mvn");
            command.args(["-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=libs"]);
            run(
                command.arg(format!("-Dkafka.version={version}")),
                work,
                "Maven cannot fetch Kafka",
            )?;
            Ok(work.join("libs"))
        })?;
        Ok(kafka)
    }

    /// Returns an entry of the cache. If it is missing, `make` creates it in an empty directory, so
    /// nobody sees a part.
    fn made(
        &self,
        name: &str,
        make: impl FnOnce(&Path) -> io::Result<PathBuf>,
    ) -> io::Result<PathBuf> {
        let kept = self.cache.join(name);
        if kept.exists() {
            return Ok(kept);
        }
        let work =
            self.cache.join(format!("making-{}-{:?}", std::process::id(), thread::current().id()));
        fs::create_dir_all(&work)?;
        let moved = make(&work).and_then(|made| fs::rename(made, &kept));
        fs::remove_dir_all(&work)?;
        // Another run may have created it first.
        if kept.exists() { Ok(kept) } else { moved.map(|()| kept) }
    }

    /// A JVM with Kafka's jars, and with `classes` after them. Its class and arguments are still to
    /// be added.
    pub(super) fn java(&self, classes: Option<&Path>) -> Command {
        let mut command = Command::new("java");
        command.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        let archive = self.cache.join(ARCHIVE);
        command
            .args(archive.exists().then(|| format!("-XX:SharedArchiveFile={}", archive.display())));
        // A download of Kafka logs with Log4j, and our installation with SLF4J's own logger.
        command.args([
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=info",
            "-Dlog4j2.level=info",
            "-cp",
        ]);
        let mut path = self.libs.join("*").into_os_string();
        path.extend(classes.into_iter().flat_map(|classes| [":".as_ref(), classes.as_os_str()]));
        command.arg(path);
        command
    }

    /// Compiles the source of one class, and returns the directory for the class path.
    pub(super) fn compiled(&self, class: &str, source: &str) -> io::Result<PathBuf> {
        self.made(&format!("{class}-{:016x}", xxh3_64(source.as_bytes())), |work| {
            let file = work.join(class).with_extension("java");
            fs::write(&file, source)?;
            let mut command = Command::new("javac");
            command.args([
                "-J-XX:TieredStopAtLevel=1",
                "--release",
                "17",
                "-proc:none",
                "-nowarn",
                "-d",
                "classes",
                "-cp",
            ]);
            run(
                command.args([self.libs.join("*"), file]),
                work,
                "the Java client cannot be compiled",
            )?;
            Ok(work.join("classes"))
        })
    }

    /// The metadata that a new cluster with these features begins with. Kafka's own tool makes it.
    pub(super) fn formatted(&self, config: &BrokerConfig) -> io::Result<PathBuf> {
        let features = [
            ("eligible.leader.replicas.version", config.initial_elr_version()),
            ("group.version", config.group_version),
            ("transaction.version", config.transactions.transaction_version),
        ];
        let features = features.map(|(feature, level)| format!("{feature}={level}"));
        // Our default stands for Kafka's: no rule of replication has changed since.
        let is_default = config.metadata_version == BrokerConfig::default().metadata_version;
        let version = config.metadata_version.name().filter(|_| !is_default);
        self.made(
            &format!("formatted-{}{}", version.unwrap_or_default(), features.join("-")),
            |work| {
                let options =
                    version.into_iter().flat_map(|version| ["--release-version", version]);
                self.format_node(
                    work,
                    [9092, 9093],
                    options.chain(features.iter().flat_map(|of| ["--feature", of])),
                )?;
                let (bootstrap, metadata) =
                    (work.join("data").join(BOOTSTRAP), work.join("data").join(METADATA));
                if bootstrap.exists() {
                    fs::create_dir_all(&metadata)?;
                    fs::rename(bootstrap, metadata.join(BOOTSTRAP))?;
                }
                Ok(metadata)
            },
        )
    }

    /// Writes `node.properties` for a lone broker and controller with these two ports, and formats
    /// its `data`.
    fn format_node<'a>(
        &self,
        work: &Path,
        ports: [u16; 2],
        options: impl Iterator<Item = &'a str>,
    ) -> io::Result<()> {
        let [broker, controller] = ports.map(|port| format!("127.0.0.1:{port}"));
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
             log.dirs=data\n\
             listeners=PLAINTEXT://{broker},CONTROLLER://{controller}\n\
             controller.listener.names=CONTROLLER\n\
             offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\n\
             group.initial.rebalance.delay.ms=0\n\
             log.cleaner.dedupe.buffer.size=8388608\n"
        );
        fs::write(work.join("node.properties"), properties)?;
        let mut command = self.java(None);
        command.args([
            "kafka.tools.StorageTool",
            "format",
            "-t",
            CLUSTER_ID,
            "-c",
            "node.properties",
        ]);
        run(command.args(options), work, "kafka-storage cannot format a cluster")
    }

    /// Lets a server pass one record from a producer to a group, and archives the classes that it
    /// has loaded.
    fn archive(&self, work: &Path) -> io::Result<PathBuf> {
        let [broker, controller] = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        let ports = [broker?.local_addr()?.port(), controller?.local_addr()?.port()];
        self.format_node(work, ports, std::iter::empty())?;
        let mut command = self.java(None);
        command
            .args(["-XX:DumpLoadedClassList=classes", "kafka.Kafka", "node.properties"])
            .current_dir(work);
        let mut server =
            spawn(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))?;
        let tool = |class: &str, options: &[&str]| {
            let mut command = self.java(None);
            command
                .arg(format!("org.apache.kafka.tools.{class}"))
                .args(["--topic", "first"])
                .args(options);
            command.args(["--bootstrap-server", &format!("127.0.0.1:{}", ports[0])]);
            command
                .stdin(fs::File::open(work.join("node.properties"))?)
                .stdout(Stdio::null())
                .stderr(Stdio::null());
            command.status()
        };
        // The producer waits for the server. A tool that fails only leaves the archive smaller.
        let _ = tool("ConsoleProducer", &[]);
        let _ = tool(
            "consumer.ConsoleConsumer",
            &["--from-beginning", "--max-messages=1", "--timeout-ms=30000"],
        );
        server.kill()?;
        server.wait()?;
        // The kill may have cut the last line.
        let classes = fs::read_to_string(work.join("classes"))?;
        fs::write(work.join("classes"), classes.rsplit_once('\n').unwrap_or_default().0)?;
        let mut command = self.java(None);
        command.args([
            "-Xshare:dump",
            "-XX:SharedClassListFile=classes",
            &format!("-XX:SharedArchiveFile={ARCHIVE}"),
        ]);
        run(&mut command, work, "Java cannot archive the classes of Kafka")?;
        Ok(work.join(ARCHIVE))
    }
}

/// Runs a command in `work`. If it fails, the error is one line that begins with `failure`.
fn run(command: &mut Command, work: &Path, failure: &str) -> io::Result<()> {
    let output = command.current_dir(work).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
    let is_reason =
        |line: &&str| ["error", "exception"].iter().any(|word| line.to_lowercase().contains(word));
    let reason = printed
        .lines()
        .find(is_reason)
        .or(printed.lines().next_back())
        .unwrap_or("it said nothing");
    Err(io::Error::other(format!("{failure}: {reason}")))
}
