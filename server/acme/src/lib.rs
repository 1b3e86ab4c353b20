//! Certificates by ACME (RFC 8555): one order for a whole cluster and its standalone edges.
//!
//! ```text
//! the leader     schedule ─▶ one step with the CA ─▶ the state, a record of group 0
//! every process  the state ─▶ installer ─▶ the certificate and the challenges of its listeners
//! ```
//!
//! Every step starts from the stored state and ends by compare-and-swap. So a new leader continues
//! the open order, and a deposed one changes nothing. A handshake never starts an order.

mod ca;
pub mod events;
mod failure;
mod installer;
mod leader;
mod order;
#[cfg(test)]
mod recovery_tests;
mod round;
mod saved;
mod schedule;
mod sealing;
mod transport;

use std::sync::Arc;

use tollgate_config::Config;
use tollgate_config::cluster::PeerSecret;
use tollgate_core::time::NANOS_PER_SECOND;
use tollgate_listen::tls::ManagedCert;
use tollgate_registry::Registry;
use tollgate_service::decide::Decider;

use self::installer::Installer;
use self::saved::SavedCerts;
use self::sealing::Sealer;

/// One process's part in keeping the edge's certificate valid.
pub struct Certificates {
    context: Context,
    installer: Installer,
}

/// The dependencies of the leader and the installer.
struct Context {
    decider: Arc<Decider>,
    registry: Arc<Registry>,
    /// The first seals keys if the configuration has no `sealing_keys`.
    default_keys: Vec<PeerSecret>,
}

impl Certificates {
    /// Serves the certificate through `managed`; `None` if `file` has no `tls.acme`.
    ///
    /// # Errors
    /// If this process has no key that seals private keys.
    pub fn new(
        file: &Config,
        is_node: bool,
        decider: &Arc<Decider>,
        registry: &Arc<Registry>,
        managed: &ManagedCert,
    ) -> anyhow::Result<Option<Self>> {
        let Some(acme) = &file.authorization.acme else { return Ok(None) };
        let default_keys = match (&file.cluster, &file.node.data) {
            (Some(cluster), _) => cluster.secrets(),
            (None, Some(dir)) if is_node => vec![sealing::key_file(dir)?],
            (None, _) => Vec::new(),
        };
        anyhow::ensure!(
            !default_keys.is_empty() || !acme.sealing_keys.is_empty(),
            "a standalone edge cannot unseal the certificate's private key; set the same \
             `tls.acme.sealing_keys` on the edge and its nodes"
        );
        let (decider, registry) = (Arc::clone(decider), Arc::clone(registry));
        let context = Context { decider, registry, default_keys };
        let cluster_dir = file.cluster.as_ref().and_then(|it| Some(&it.data.as_ref()?.dir));
        let dir = file.node.data.as_ref().or(cluster_dir).filter(|_| !is_node);
        let saved = dir.map(|dir| SavedCerts::new(dir));
        Ok(Some(Self { context, installer: Installer::new(managed.clone(), saved) }))
    }

    /// Installs the certificate that is known now. Call it before the listeners accept. Returns why
    /// none can be expected, if that is so.
    pub fn install(&mut self) -> Option<String> {
        self.context.registry.publish_acme();
        self.installer.restore(&self.context);
        self.installer.update(&self.context);
        self.installer.obstacle(&self.context)
    }

    /// Keeps the certificate installed, and renews it while this node leads. Never returns.
    pub async fn run(mut self) {
        tokio::join!(self.installer.run(&self.context), leader::run(&self.context));
    }
}

impl Context {
    /// The active settings; `None` if a reload has removed them.
    fn settings(&self) -> Option<(Arc<tollgate_config::Acme>, Sealer)> {
        let acme = self.decider.active().authorization.acme.clone()?;
        let sealer = Sealer::new(acme.sealing_keys.iter().chain(&self.default_keys));
        Some((acme, sealer))
    }

    /// Seconds since the UNIX epoch.
    fn now(&self) -> u64 {
        self.decider.clock().wall().as_nanos() / NANOS_PER_SECOND
    }
}
