//! The demo that runs when a node starts without a configuration: an echo upstream, a JWT issuer,
//! API keys, customers, a shop in two versions, the second of which can be broken, and some clients. Nothing
//! outlives the process.

pub(crate) mod customers;
mod issuer;
mod shop;
mod traffic;
mod upstream;

use std::net::{SocketAddr, TcpListener};

use anyhow::Context as _;
use futures_util::future::try_join;
use tollgate_config::IssueSettings;
use tollgate_core::time::Wall;
use tollgate_registry::{KeySpec, Registry};

use self::issuer::Issuer;

/// The demo of one process.
pub(crate) struct Demo {
    orders: TcpListener,
    /// The listeners of the shop's two versions.
    shops: [TcpListener; 2],
    addresses: [SocketAddr; 3],
    issuer: Issuer,
}

/// API keys to try, in plain text.
pub(crate) struct DemoKeys {
    pub(crate) free: String,
    pub(crate) pro: String,
    /// The key of the demo's own clients.
    pub(crate) partner: String,
}

impl DemoKeys {
    /// Runs the demo's own clients against these listeners. Never ends.
    pub(crate) async fn send_traffic(self, edge: SocketAddr, http: SocketAddr) {
        traffic::run(traffic::Targets { edge, http, key: self.partner }).await;
    }
}

impl Demo {
    /// Makes the upstreams' addresses and the issuer's key.
    ///
    /// # Errors
    /// If the system has no port on loopback, or no random bytes.
    pub(crate) fn open() -> anyhow::Result<Self> {
        let listen = || -> anyhow::Result<TcpListener> {
            let listener = TcpListener::bind("127.0.0.1:0")
                .context("cannot open a port for the demo's upstream")?;
            listener.set_nonblocking(true)?;
            Ok(listener)
        };
        let (orders, shops) = (listen()?, [listen()?, listen()?]);
        let addresses = [orders.local_addr()?, shops[0].local_addr()?, shops[1].local_addr()?];
        Ok(Self { orders, shops, addresses, issuer: Issuer::new()? })
    }

    /// Substitutes the demo's addresses and keys into a configuration.
    pub(crate) fn fill(&self, configuration: &str) -> String {
        let names = ["$(ORDERS)", "$(SHOP)", "$(SHOP_NEXT)"];
        let placeholders = names.iter().zip(self.addresses);
        let filled = placeholders.fold(configuration.to_owned(), |text, (name, address)| {
            text.replace(name, &address.to_string())
        });
        filled.replace("$(KEYS)", &self.issuer.jwks())
    }

    /// Makes the API keys.
    pub(crate) async fn create_keys(
        registry: &Registry,
        issuing: &IssueSettings,
        now: Wall,
    ) -> anyhow::Result<DemoKeys> {
        let key = async |client: &str, tier: Option<&str>| {
            let spec =
                KeySpec { client: client.into(), tier: tier.map(Into::into), ..KeySpec::default() };
            registry.create_key(issuing, spec, now).await.map(|issued| issued.text)
        };
        Ok(DemoKeys {
            free: key("alice", None).await?,
            pro: key("acme", Some("pro")).await?,
            partner: key("partner", Some("pro")).await?,
        })
    }

    /// Serves the demo upstreams and the text of `/tour`; returns only on error.
    pub(crate) async fn serve(self, tour: String) -> anyhow::Result<()> {
        let [shop, next] = self.shops;
        let shops = try_join(shop::serve(shop, 1), shop::serve(next, 2));
        try_join(upstream::serve(self.orders, self.issuer, tour), shops).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tollgate_config::{Config, Listeners};
    use tollgate_core::descriptor::Entry;
    use tollgate_core::limit::{Algorithm, Bound, Unit};

    use super::Demo;

    #[test]
    fn embedded_configuration_has_demo_limit() {
        let config = Config::embedded(|text| Demo::open().unwrap().fill(text));
        let entries =
            [("limit", "demo"), ("client", "anyone")].map(|(key, value)| Entry { key, value });
        let demo = &config.limits.find(&entries, |_| ()).unwrap().node.limits[0];
        let Bound::Limited(quota) = demo.bound else { panic!("{demo:?}") };
        assert_eq!((quota.limit, quota.window.unit()), (5, Unit::Minute));
        assert_eq!(quota.algorithm, Algorithm::SlidingWindow);
        let defaults = Config::parse("a.yaml", "", Path::new("")).unwrap();
        let Listeners { decide, http, admin, edge, .. } = config.listeners;
        for address in [decide, http, Some(admin), edge] {
            assert!(address.is_some_and(|address| address.ip().is_loopback()), "{address:?}");
        }
        assert_eq!(config.listeners, Listeners { decide, http, edge, ..defaults.listeners });
        assert_eq!((config.bounds, config.ledger), (defaults.bounds, defaults.ledger));
    }
}
