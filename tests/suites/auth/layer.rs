//! `AuthorizeLayer` in axum against a real node: nested layers, rewrites, and work beside a response.

use std::sync::mpsc;

use anyhow::ensure;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::routing::any;
use http::StatusCode;
use http_body_util::BodyExt as _;
use tokio::io::AsyncWriteExt as _;
use tollgate_client::Client;
use tollgate_client::auth::{Admission, Usage};
use tollgate_client::layer::AuthorizeLayer;
use tollgate_tests::wait::{self, Probe};
use tower::ServiceExt as _;
use tower::util::{MapRequestLayer, MapResponseLayer};

use super::from_code::{Fixture, TIMEOUT};

struct Service {
    it: Fixture,
    client: Client,
    errors: mpsc::Receiver<String>,
}

impl Service {
    async fn start() -> anyhow::Result<Self> {
        let (it, (sender, errors)) = (Fixture::start().await?, mpsc::channel());
        let client = builder(&it).on_error(move |it| drop(sender.send(it.word().to_owned())));
        Ok(Self { client: client.build()?, it, errors })
    }

    fn layer(&self, route: &str) -> AuthorizeLayer<Client> {
        let layer = AuthorizeLayer::new(self.client.clone(), route);
        layer.describe(|_, request| request.ip([127, 0, 0, 1].into()))
    }

    async fn wait_for_bill(&self, hits: u64) -> anyhow::Result<()> {
        let not_yet = |error: anyhow::Error| Probe::NotYet(error.to_string());
        let probe = async || self.it.expect_bill(hits).map_or_else(not_yet, Probe::Ready);
        wait::until("the bill", TIMEOUT, probe).await
    }

    /// Returns the status, once all reports are delivered.
    async fn delete(&self, app: Router, path: &str) -> anyhow::Result<u16> {
        let request = Request::delete(path).header("host", "a").header("x-api-key", &self.it.key);
        let response = app.oneshot(request.body(Body::empty())?).await?;
        let status = response.status().as_u16();
        response.collect().await?;
        self.client.shutdown().await;
        Ok(status)
    }
}

fn builder(it: &Fixture) -> tollgate_client::Builder {
    let builder = Client::builder().endpoint(format!("http://{}", it.node.decide_addr()));
    builder.token(it.token.trim_start_matches("Bearer ")).timeout(TIMEOUT)
}

fn ok() -> Router {
    Router::new().fallback("ok")
}

fn rewrite(path: &'static str) -> MapRequestLayer<impl Fn(Request) -> Request + Clone> {
    MapRequestLayer::new(move |mut request: Request| {
        *request.uri_mut() = http::Uri::from_static(path);
        request
    })
}

#[tokio::test]
async fn nested_layers_bill_once() -> anyhow::Result<()> {
    let service = Service::start().await?;
    let add_header = MapRequestLayer::new(|mut request: Request| {
        request.headers_mut().insert("x-request-id", 1.into());
        request
    });
    let inners = [
        ok().layer(service.layer("")),
        ok().layer(service.layer("api")).layer(service.layer("slots")),
        ok().layer(service.layer("both")).layer(add_header),
        ok().layer(AuthorizeLayer::new(builder(&service.it).build()?, "both")),
    ];
    for (billed, inner) in (1..).zip(inners) {
        ensure!(service.delete(inner.layer(service.layer("both")), "/both").await? == 200);
        service.it.expect_bill(billed)?;
    }
    Ok(())
}

#[tokio::test]
async fn inner_denial_refunds_outer_layers() -> anyhow::Result<()> {
    let service = Service::start().await?;
    for (inner, status) in [("read", 403), ("typo", 503)] {
        for outer in ["api", "both"] {
            let app = ok().layer(service.layer(inner)).layer(service.layer("places"));
            ensure!(service.delete(app.layer(service.layer(outer)), "/").await? == status);
            service.it.expect_bill(0)?;
        }
    }
    let swallow = MapResponseLayer::new(|_| StatusCode::OK);
    let swallowed = ok().layer(service.layer("read")).layer(swallow);
    let own_error = Router::new().fallback(StatusCode::FORBIDDEN).layer(service.layer("slots"));
    for (billed, inner) in (1..).zip([swallowed, own_error]) {
        service.delete(inner.layer(service.layer("api")), "/").await?;
        service.it.expect_bill(billed)?;
    }
    Ok(())
}

#[tokio::test]
async fn rules_see_a_rewritten_path_too() -> anyhow::Result<()> {
    let service = Service::start().await?;
    for (path, status, billed) in [("/read", 403, 0), ("/both", 200, 1), ("/unknown", 200, 2)] {
        let app = ok().layer(service.layer("")).layer(rewrite(path));
        ensure!(service.delete(app, "/api").await? == status, "{path}");
        service.it.expect_bill(billed)?;
    }
    let whoami = Router::new().fallback(async |it: Admission| match it.identity().client {
        Some(_) => StatusCode::OK,
        None => StatusCode::UNAUTHORIZED,
    });
    for route in ["items", ""] {
        let app = whoami.clone().layer(service.layer(route)).layer(rewrite("/free"));
        ensure!(service.delete(app, "/items/7").await? == 200, "{route}");
    }
    for mount in ["/items", "/{any}"] {
        let inner = Router::new().route("/read", any("ok")).layer(service.layer(""));
        ensure!(service.delete(Router::new().nest(mount, inner), "/items/read").await? == 200);
    }
    Ok(())
}

#[tokio::test]
async fn kept_request_outlasts_its_response() -> anyhow::Result<()> {
    let (service, (sender, kept)) = (Service::start().await?, mpsc::channel());
    let upgrade = StatusCode::SWITCHING_PROTOCOLS;
    let unkept = Router::new().fallback(upgrade).layer(service.layer("both"));
    ensure!(service.delete(unkept, "/").await? == 500);
    let handler = move |admission: Admission| async move {
        drop(sender.send((admission.keep(), admission)));
        upgrade
    };
    let app = Router::new().fallback(handler).layer(service.layer("rows"));
    ensure!(service.delete(app.layer(service.layer("slots")), "/").await? == 101);
    ensure!(service.delete(ok().layer(service.layer("slots")), "/").await? == 429);
    let (guard, admission) = kept.try_recv()?;
    admission.report_usage(Usage::new(3, 4));
    drop(guard);
    admission.report_usage(Usage::new(30, 40));
    service.client.shutdown().await;
    ensure!(service.delete(ok().layer(service.layer("slots")), "/").await? == 200);
    ensure!(service.errors.try_iter().take(2).eq(["misconfigured", "late_report"]));
    service.it.expect_bill(7)
}

#[tokio::test]
async fn queued_upload_runs_only_for_its_client() -> anyhow::Result<()> {
    let service = Service::start().await?;
    let echo = any(async |body: Bytes| body);
    let app = Router::new().fallback_service(echo).layer(service.layer(""));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let (address, key) = (listener.local_addr()?, &service.it.key);
    tokio::spawn(axum::serve(listener, app.clone()).into_future());
    service.delete(app, "/paced").await?;
    let mut stream = tokio::net::TcpStream::connect(address).await?;
    let head = format!(
        "PUT /paced HTTP/1.1\r\nhost: a\r\nx-api-key: {key}\r\ncontent-length: 200000\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), &[0; 200_000]].concat()).await?;
    service.wait_for_bill(2).await?;
    drop(stream);
    service.wait_for_bill(1).await?;
    for numbers in [1, 10, 300_000] {
        let body = String::from_iter((0..numbers).map(|it| it.to_string()));
        let response = tollgate_tests::http::post(address, "/brief", &[], body.clone()).await?;
        ensure!(response.text() == body, "{numbers}");
    }
    Ok(())
}
