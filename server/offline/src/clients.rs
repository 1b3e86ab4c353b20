//! The records of clients that a test or a replay assumes.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use tollgate_admin_api::op;
use tollgate_admin_api::view;
use tollgate_config::{Issue, Report, decode_file, excerpt};

use crate::evaluator::Evaluator;

/// Records by the client's name.
#[derive(Debug, Default, Deserialize)]
pub struct Clients(pub(crate) BTreeMap<String, Client>);

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Client {
    pub(crate) tier: Option<String>,
    limits: BTreeMap<String, String>,
    billing_day: Option<u64>,
    labels: BTreeMap<String, String>,
    pub(crate) providers: Option<Vec<String>>,
    status: Option<op::ClientStatus>,
    /// The top-up of each credit limit.
    credits: BTreeMap<String, i64>,
}

impl Clients {
    /// Reads a mapping by name, or the output of `tollgate clients list -o json`.
    ///
    /// # Errors
    /// The file cannot be read, or everything that is wrong in it.
    pub fn load(path: &Path) -> Result<Self, Report> {
        let (tree, _) = decode_file::<serde_json::Value>(path)?;
        if !tree["clients"].is_array() {
            return Ok(decode_file(path)?.0);
        }
        let invalid = |message: String| Issue::with_file(&path.display().to_string(), message);
        if tree["next"].is_string() {
            return Err(invalid("the list has further pages; save all of it".to_owned()).into());
        }
        let rows = serde_json::from_value::<Vec<view::ClientRow>>(tree["clients"].clone());
        let rows = rows.map_err(|error| invalid(format!("invalid list of clients: {error}")))?;
        let record = |row: view::ClientRow| {
            let client = Client {
                tier: row.tier,
                limits: row.limits,
                billing_day: row.billing_day.map(u64::from),
                labels: row.labels,
                providers: Some(row.providers),
                status: serde_json::from_value(row.status.into()).ok(),
                credits: BTreeMap::new(),
            };
            (row.name, client)
        };
        Ok(Self(rows.into_iter().map(record).collect()))
    }

    /// Whether any client has credits of this limit.
    pub(crate) fn has_credits(&self, limit: &str) -> bool {
        self.0.values().any(|client| client.credits.contains_key(limit))
    }

    /// Creates or changes the records, and adds the credits.
    pub(crate) async fn apply(&self, evaluator: &mut Evaluator) -> Result<(), String> {
        for (name, client) in &self.0 {
            let result = client.apply(name, evaluator).await;
            result.map_err(|message| format!("client `{}`: {message}", excerpt(name)))?;
        }
        Ok(())
    }
}

impl Client {
    async fn apply(&self, name: &str, evaluator: &mut Evaluator) -> Result<(), String> {
        let set = |all: &BTreeMap<String, String>| {
            all.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect()
        };
        let body = op::UpdateClientRequest {
            tier: self.tier.clone(),
            limits: set(&self.limits),
            billing_day: self.billing_day,
            labels: set(&self.labels),
            providers: self.providers.clone(),
            status: self.status,
        };
        evaluator.change(&op::UpsertClient { body, name: name.to_owned(), dry_run: false }).await?;
        for (limit, amount) in &self.credits {
            let body = op::CreditsRequest {
                limit: limit.clone(),
                client: name.to_owned(),
                amount: *amount,
                id: evaluator.next_id().to_string(),
                ..op::CreditsRequest::default()
            };
            evaluator.change(&op::ChangeCredits { body, dry_run: false }).await?;
        }
        Ok(())
    }
}
