//! Keeps a node's versions of the routes in its data directory, for edges that are behind when it
//! restarts with a new file.
//!
//! It stores the files as written, so secrets stay references. Only a node that has served an edge
//! or an agent writes it. Losing it fails the changed routes closed, so damage never stops a start.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use prost::Message as _;
use tollgate_config::{Config, RoutesVersion};
use tollgate_core::time::Wall;
use tollgate_runtime::files::open_regular;
use tollgate_runtime::private_fs;

use crate::authorize::{SharedAuthState, authorization};
use crate::decide::Decider;
use crate::events::{self, log};
use crate::snapshot::Replaced;

const NAME: &str = "route-versions";

/// Room for the active and all retained configurations.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// How often the versions are compared with the saved ones.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The file with a node's active and replaced configurations.
pub struct VersionFile {
    path: PathBuf,
    decider: Arc<Decider>,
}

/// The content, which follows its SHA-256.
#[derive(prost::Message)]
struct Saved {
    /// Newest first.
    #[prost(message, repeated, tag = "1")]
    versions: Vec<SavedVersion>,
}

#[derive(prost::Message)]
struct SavedVersion {
    #[prost(string, tag = "1")]
    text: String,
    /// Nanoseconds since the UNIX epoch; absent for the active version.
    #[prost(uint64, optional, tag = "2")]
    replaced_at: Option<u64>,
    /// The texts of the included files, in order.
    #[prost(string, repeated, tag = "3")]
    included: Vec<String>,
}

/// Each version, and when it was replaced.
type Versions = Vec<(Arc<RoutesVersion>, Option<Wall>)>;

impl VersionFile {
    /// Restores the versions in `data_dir` other than `current`, which must be published afterwards.
    /// Relative paths in those versions start at `base_dir`.
    pub fn restore(
        data_dir: &Path,
        base_dir: &Path,
        current: &RoutesVersion,
        decider: &Arc<Decider>,
        sources: &SharedAuthState,
    ) -> Self {
        let file = Self { path: data_dir.join(NAME), decider: Arc::clone(decider) };
        let saved = match read(&file.path) {
            Ok(saved) => saved,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return file,
            Err(error) => {
                log!(events::ROUTE_VERSIONS_NOT_KEPT, %error, "cannot read the saved routes");
                Saved::default()
            }
        };
        // From now on the file must not go stale.
        decider.config().set_followed();
        let is_current = |version: &SavedVersion| {
            version.text == current.text() && version.included.iter().eq(current.included_texts())
        };
        for version in saved.versions.iter().rev().filter(|it| !is_current(it)) {
            match Config::parse_routes(NAME, &version.text, &version.included, base_dir) {
                Ok(config) if config.authorization.version.id == current.id => {}
                Ok(config) => decider.config().restore(Replaced {
                    routes: Arc::new(authorization(&config.authorization, sources)),
                    rules: config.limits,
                    at: version
                        .replaced_at
                        .map_or_else(|| decider.clock().wall(), Wall::from_nanos),
                }),
                Err(report) => {
                    let report = report.to_string();
                    let error = report.lines().next().unwrap_or_default();
                    log!(events::ROUTE_VERSIONS_NOT_KEPT, error, "cannot load the saved routes");
                }
            }
        }
        file
    }

    /// Writes the versions whenever they change. Never returns.
    pub async fn keep_current(self) {
        let mut saved = Versions::new();
        let mut is_failing = false;
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            let versions = self.versions();
            let is_saved = versions.len() == saved.len()
                && versions.iter().zip(&saved).all(|(one, other)| Arc::ptr_eq(&one.0, &other.0));
            if is_saved || !self.decider.config().is_followed() {
                continue;
            }
            let path = self.path.clone();
            let task =
                tokio::task::spawn_blocking(move || write(&path, &versions).map(|()| versions));
            match task.await.unwrap_or_else(|error| Err(error.into())) {
                Ok(versions) => {
                    saved = versions;
                    is_failing = false;
                }
                Err(_) if is_failing => {}
                Err(error) => {
                    log!(events::ROUTE_VERSIONS_NOT_KEPT, %error, "cannot save the routes");
                    is_failing = true;
                }
            }
        }
    }

    fn versions(&self) -> Versions {
        let store = self.decider.config();
        let mut versions = vec![(Arc::clone(&store.snapshot().authorization.version), None)];
        for (replaced, _) in store.history.list(self.decider.clock().monotonic()) {
            versions.push((Arc::clone(&replaced.routes.version), Some(replaced.at)));
        }
        versions
    }
}

fn read(path: &Path) -> io::Result<Saved> {
    let mut bytes = Vec::new();
    open_regular(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    match bytes.split_at_checked(SHA256_OUTPUT_LEN) {
        Some((sum, content)) if sum == digest(&SHA256, content).as_ref() => {
            Saved::decode(content).map_err(io::Error::other)
        }
        _ => Err(io::Error::other(format!("{} is damaged", path.display()))),
    }
}

fn write(path: &Path, versions: &Versions) -> io::Result<()> {
    let versions = versions.iter().map(|(version, replaced_at)| SavedVersion {
        text: version.text().to_owned(),
        replaced_at: replaced_at.map(Wall::as_nanos),
        included: version.included_texts().map(str::to_owned).collect(),
    });
    let content = Saved { versions: versions.collect() }.encode_to_vec();
    let next = path.with_extension("next");
    let mut file = private_fs::create(&next)?;
    file.write_all(digest(&SHA256, &content).as_ref())?;
    file.write_all(&content)?;
    file.sync_all()?;
    fs::rename(next, path)
}
