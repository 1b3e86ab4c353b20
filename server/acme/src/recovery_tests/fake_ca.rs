//! A CA in memory that reuses orders and authorizations as Boulder does, and fails on demand.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{Request, Response};
use rcgen::{CertificateParams, Issuer, KeyPair, PublicKeyData, SignatureAlgorithm};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer as _, X509CertificationRequest};

use super::DAY;

/// An error of the CA.
#[derive(Clone, Debug, Default)]
pub(super) struct Fault {
    /// A resource, or `signed`, `contact`, `replaces`, `validation`, `stall`, `offer` or `issuance`.
    pub(super) place: &'static str,
    pub(super) status: u16,
    pub(super) body: Value,
    pub(super) retry_after: u64,
    /// Limits the fault to requests with one of these hosts.
    pub(super) hosts: Vec<String>,
    /// Limits the fault to the first account.
    pub(super) is_of_account: bool,
    /// How often it still occurs.
    pub(super) times: usize,
}

#[derive(Default)]
pub(super) struct FakeCa {
    pub(super) now: u64,
    pub(super) faults: Vec<Fault>,
    /// Each event's time: `account`, `order`, `certificate`, `fault`, `failed HOST`, `issued HOSTS`.
    pub(super) events: Vec<(String, u64)>,
    orders: Vec<Order>,
    validated: BTreeSet<String>,
    /// The account that has signed the current request.
    account: String,
}

#[derive(Default)]
struct Order {
    hosts: Vec<String>,
    replaces: Value,
    failed: Vec<String>,
    error: Option<Value>,
    chain: Option<String>,
}

impl FakeCa {
    pub(super) fn times(&self, event: &str) -> Vec<u64> {
        self.events.iter().filter(|it| it.0 == event).map(|it| it.1).collect()
    }

    pub(super) fn respond(&mut self, request: &Request<Bytes>) -> Response<Bytes> {
        let signed: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        let [header, payload] = ["protected", "payload"]
            .map(|it| serde_json::from_slice::<Value>(&decode(&signed[it])).unwrap_or_default());
        self.account = header["kid"].as_str().unwrap_or_default().to_owned();
        let response = Response::builder().header("replay-nonce", "nonce");
        let (response, body) = match self.route(request.uri().path(), &payload) {
            Ok(body) => (
                response.header("location", body.get("url").and_then(Value::as_str).unwrap_or("")),
                body,
            ),
            Err(it) => (response.status(it.status).header("retry-after", it.retry_after), it.body),
        };
        response.body(body.as_str().map_or_else(|| body.to_string(), str::to_owned).into()).unwrap()
    }

    fn route(&mut self, path: &str, payload: &Value) -> Result<Value, Fault> {
        let mut parts = path.split('/').skip(1);
        let resource = parts.next().unwrap();
        let id = parts.next().and_then(|it| it.parse().ok()).unwrap_or(usize::MAX);
        let hosts: Vec<String> = match (parts.next(), payload["identifiers"].as_array()) {
            (Some(host), _) => vec![host.into()],
            (_, Some(all)) => all.iter().map(|it| it["value"].as_str().unwrap().into()).collect(),
            _ => self.orders.get(id).map(|it| it.hosts.clone()).unwrap_or_default(),
        };
        let places = [
            ("signed", !self.account.is_empty()),
            ("contact", payload["contact"][0].is_string()),
            ("replaces", payload["replaces"].is_string()),
            (resource, true),
        ];
        self.events.extend((resource == "new-order").then(|| ("order".into(), self.now)));
        places.iter().filter(|it| it.1).try_for_each(|it| self.check(it.0, &hosts))?;
        Ok(match resource {
            "directory" => json!({
                "newNonce": "https://ca/nonce", "newAccount": "https://ca/new-account",
                "newOrder": "https://ca/new-order", "renewalInfo": "https://ca/advice",
            }),
            "new-account" => {
                self.events.push(("account".into(), self.now));
                json!({"url": format!("https://ca/account/{}", self.times("account").len())})
            }
            "new-order" => self.new_order(hosts, &payload["replaces"]),
            "order" => self.order(id),
            "authorization" => self.authorization(id, &hosts[0]),
            "challenge" => self.validate(id, &hosts),
            "finalize" => {
                match self.check("issuance", &hosts) {
                    Ok(()) => self.issue(id, &decode(&payload["csr"])),
                    Err(fault) => self.orders[id].error = Some(fault.body),
                }
                self.order(id)
            }
            "certificate" => json!(self.orders[id].chain),
            _ => json!({"status": "valid"}),
        })
    }

    fn check(&mut self, place: &str, hosts: &[String]) -> Result<(), Fault> {
        for fault in self.faults.iter_mut().filter(|it| it.place == place && it.times > 0) {
            if (fault.hosts.is_empty() || hosts.iter().any(|it| fault.hosts.contains(it)))
                && (!fault.is_of_account || self.account.ends_with("/1"))
            {
                fault.times -= 1;
                self.events.push(("fault".into(), self.now));
                return Err(fault.clone());
            }
        }
        Ok(())
    }

    fn new_order(&mut self, hosts: Vec<String>, replaces: &Value) -> Value {
        let is_open = |it: &Order| it.error.is_none() && it.chain.is_none();
        if let Some(id) = self.orders.iter().position(|it| it.hosts == hosts && is_open(it)) {
            return self.order(id);
        }
        self.orders.push(Order { hosts, replaces: replaces.clone(), ..Order::default() });
        self.order(self.orders.len() - 1)
    }

    fn order(&self, id: usize) -> Value {
        let Order { hosts, replaces, failed, error, chain } = &self.orders[id];
        let status = match (error, chain) {
            (Some(_), _) => "invalid",
            (_, Some(_)) => "valid",
            _ if hosts.iter().all(|it| self.validated.contains(it)) => "ready",
            _ => "pending",
        };
        let url = |resource: &str| format!("https://ca/{resource}/{id}");
        let authorizations: Vec<_> =
            hosts.iter().map(|it| format!("{}/{it}", url("authorization"))).collect();
        let mut order = json!({
            "status": status, "url": url("order"), "authorizations": authorizations,
            "finalize": url("finalize"), "certificate": url("certificate"),
            "error": error.as_ref().filter(|_| failed.is_empty()),
        });
        if replaces.is_string() {
            order["replaces"] = replaces.clone();
        }
        order
    }

    fn authorization(&mut self, id: usize, host: &String) -> Value {
        let kind =
            self.check("offer", std::slice::from_ref(host)).map_or("dns-01", |()| "tls-alpn-01");
        let error =
            self.orders[id].error.as_ref().filter(|_| self.orders[id].failed.contains(host));
        let status = match error {
            Some(_) => "invalid",
            None if self.validated.contains(host) => "valid",
            None => "pending",
        };
        let url = format!("https://ca/challenge/{id}/{host}");
        json!({
            "identifier": {"type": "dns", "value": host}, "status": status,
            "challenges": [{"type": kind, "url": url, "token": "t", "status": status, "error": error}],
        })
    }

    fn validate(&mut self, id: usize, host: &[String]) -> Value {
        if let Err(fault) = self.check("validation", host) {
            self.events.push((format!("failed {}", host[0]), self.now));
            self.orders[id].failed.extend_from_slice(host);
            self.orders[id].error = Some(fault.body);
        } else if self.check("stall", host).is_ok() {
            self.validated.insert(host[0].clone());
        }
        self.authorization(id, &host[0])["challenges"][0].take()
    }

    pub(super) fn expire_authorizations(&mut self) {
        self.validated.clear();
    }

    fn issue(&mut self, id: usize, request: &[u8]) {
        let (_, request) = X509CertificationRequest::from_der(request).unwrap();
        let key =
            PublicKey(&request.certification_request_info.subject_pki.subject_public_key.data);
        let order = &mut self.orders[id];
        let mut params = CertificateParams::new(order.hosts.clone()).unwrap();
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(self.now);
        params.not_after = params.not_before + Duration::from_secs(90 * DAY);
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
        order.chain = Some(params.signed_by(&key, &issuer).unwrap().pem());
        self.events.push(("certificate".into(), self.now));
        self.events.push((format!("issued {:?}", order.hosts), self.now));
    }
}

struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

fn decode(text: &Value) -> Vec<u8> {
    URL_SAFE_NO_PAD.decode(text.as_str().unwrap_or_default()).unwrap()
}
