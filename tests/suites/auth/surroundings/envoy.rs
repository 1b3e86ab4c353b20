//! Envoy's site, with each of the filters that ask Tollgate.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http::connect_from;
use tollgate_tests::wait::{self, Probe};

use super::{BALANCER, CDN, ORIGIN, Site};
use crate::auth::proxy_configs;
use crate::holds::ext_proc::Recipe;
use crate::yaml;

/// The ways in which Envoy asks Tollgate.
#[derive(Clone, Copy, Debug)]
enum Filter {
    Grpc,
    Http,
    Processor,
}

/// Envoy's configuration with the recipe of a filter, a site's CORS, headers and cache, and these
/// settings in place of `use_remote_address: true`.
fn envoy_site(site: &Site, filter: Filter, settings: &Value) -> anyhow::Result<String> {
    let grpc = site.node.decide_addr();
    let upstream = site.upstream.address();
    let mut config = match filter {
        Filter::Processor => Recipe::new(&[grpc], upstream)?.0,
        Filter::Grpc | Filter::Http => {
            let is_http = matches!(filter, Filter::Http);
            yaml::document(&proxy_configs::envoy(grpc, site.node.http_addr(), upstream, is_http)?)?
        }
    };
    let listener = &mut config["static_resources"]["listeners"][0];
    let manager = &mut listener["filter_chains"][0]["filters"][0]["typed_config"];
    for (name, value) in settings.as_object().context("no settings")? {
        manager[name] = value.clone();
    }
    let type_url = |name: &str| format!("type.googleapis.com/envoy.extensions.{name}");
    let host = &mut manager["route_config"]["virtual_hosts"][0];
    host["typed_per_filter_config"]["cors"] = json!({
        "@type": type_url("filters.http.cors.v3.CorsPolicy"),
        "allow_origin_string_match": [{"exact": ORIGIN}],
    });
    let filters = manager["http_filters"].as_array_mut().context("no filters")?;
    let store = type_url("http.cache.simple_http_cache.v3.SimpleHttpCacheConfig");
    let cache = json!({
        "@type": type_url("filters.http.cache.v3.CacheConfig"),
        "typed_config": {"@type": store},
    });
    filters.insert(filters.len() - 1, json!({"name": "cache", "typed_config": cache}));
    let own_header = json!({
        "header": {"key": "x-site", "value": "shop"},
        "append_action": "OVERWRITE_IF_EXISTS_OR_ADD",
    });
    let mutation = json!({
        "@type": type_url("filters.http.header_mutation.v3.HeaderMutation"),
        "mutations": {"request_mutations": [{"append": own_header}]},
    });
    filters.insert(0, json!({"name": "site", "typed_config": mutation}));
    let cors = json!({"@type": type_url("filters.http.cors.v3.Cors")});
    filters.insert(0, json!({"name": "cors", "typed_config": cors}));
    Ok(config.to_string())
}

#[tokio::test]
async fn envoy_works_within_a_site() -> anyhow::Result<()> {
    let Some(binary) =
        envoy::binary_or_skip("auth::surroundings::envoy::envoy_works_within_a_site")?
    else {
        return Ok(());
    };
    let site = Site::start("").await?;
    for filter in [Filter::Grpc, Filter::Http, Filter::Processor] {
        let config = envoy_site(&site, filter, &json!({"xff_num_trusted_hops": 1}))?;
        let envoy = Envoy::start_text(&binary, &config, &[]).await?;
        let visit = site.at(envoy.address());
        visit.expect_client_behind_balancer().await?;
        visit.expect_site_works().await.with_context(|| format!("{filter:?}"))?;
    }
    Ok(())
}

/// Envoy trusts no hop here, as it reports none to ext_authz under Envoy Gateway.
#[tokio::test]
async fn trusted_proxies_apply_behind_envoy() -> anyhow::Result<()> {
    let name = "auth::surroundings::envoy::trusted_proxies_apply_behind_envoy";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let site = Site::start(&format!("{BALANCER}, {CDN}")).await?;
    for (filter, settings) in [
        (Filter::Grpc, json!({})),
        (Filter::Http, json!({})),
        (Filter::Processor, json!({})),
        // Envoy's default, with which it believes any client's `X-Forwarded-For`.
        (Filter::Grpc, json!({"use_remote_address": false})),
    ] {
        let envoy = Envoy::start_text(&binary, &envoy_site(&site, filter, &settings)?, &[]).await?;
        let visit = site.at(envoy.address());
        visit.expect_client_behind_balancer().await?;
        visit.expect_client_behind_cdn().await?;
        visit.expect_stranger_cannot_forge().await?;
    }
    Ok(())
}

/// Envoy ends a silent stream after `stream_idle_timeout`, whatever the route's `timeout` is.
#[tokio::test]
async fn silent_answer_outlasts_idle_timeout() -> anyhow::Result<()> {
    let name = "auth::surroundings::envoy::silent_answer_outlasts_idle_timeout";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let site = Site::start("").await?;
    let config = envoy_site(&site, Filter::Processor, &json!({"stream_idle_timeout": "1s"}))?;
    let envoy = Envoy::start_text(&binary, &config, &[]).await?;
    let visit = site.at(envoy.address());
    site.upstream.hold(true);
    let release = async {
        let probe = async || match site.upstream.in_flight() {
            0 => Probe::NotYet("no request".to_owned()),
            _ => Probe::Ready(()),
        };
        wait::until("the forwarded request", Duration::from_secs(30), probe).await?;
        // A later request that stalls in its head gets the timeout that this one must outlast.
        let mut stalled = BufReader::new(connect_from(BALANCER, envoy.address()).await?);
        stalled.write_all(b"GET /open/stalled HTTP/1.1\r\n").await?;
        stalled.read_line(&mut String::new()).await?;
        site.upstream.hold(false);
        anyhow::Ok(())
    };
    let (response, ()) = tokio::try_join!(visit.get("/open/slow", &[]), release)?;
    ensure!(response.status == 200, "{response:?}");
    Ok(())
}
