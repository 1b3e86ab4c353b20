//! Drives a node's own code on a manual clock: routes, holds, the admin handlers and the storage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use serde_json::{Value, from_value, json};
use tempfile::TempDir;
use tollgate_admin_api::op;
use tollgate_auth::{AuthRequest, Headers, REPORTS_END_KEY};
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::command::{Call, Command, HoldAction, HoldUpdate};
use tollgate_core::key::KeySecret;
use tollgate_core::reservation::{HOLD_MIN, HOLD_TERM};
use tollgate_core::response::{Output, Prompt, ResponseSummary, Usage};
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_proto::edge::RedeemRequest;
use tollgate_registry::Registry;
use tollgate_service::authorize::{AuthzService, REFUNDS_KEY, SharedAuthState, authorization};
use tollgate_service::decide::testing::FakeLedger;
use tollgate_service::decide::{Decider, Receipt};
use tollgate_service::holds::{SettledCost, Ticket};
use tollgate_service::ledger::StoredCounters;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::time_format::rfc3339;
use tollgate_testing::block_on::BlockOn as _;

use super::reference::{Books, Ending, File, Kind, PROMPT, SEEN};
use crate::clients::ClientHandler;
use crate::fixture::direct::{handle, handle_async, with_query};
use crate::keys::KeyHandler;

/// Noon of 1 January 2027.
const START: Wall = Wall::from_nanos(1_798_804_800 * NANOS_PER_SECOND);

const BOUNDS: ShardBounds = ShardBounds { keys_max: 100, bytes_max: 1 << 20 };

/// A fault that the reference must notice.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Defect {
    PriceOfTheEnd,
    RenameLosesCredits,
    NoRollover,
}

/// Each [`File`], parsed once.
pub(super) struct Files {
    configs: [[[Config; 2]; 2]; 2],
    runtime: tokio::runtime::Runtime,
}

pub(super) struct Product<'a> {
    files: &'a Files,
    file: File,
    defect: Option<Defect>,
    clock: Arc<ManualClock>,
    registry: Arc<Registry>,
    sources: SharedAuthState,
    storage: Storage,
    decider: Arc<Decider>,
    key: String,
    running: Vec<Running>,
}

enum Storage {
    Replica(Arc<FakeLedger>),
    Files(TempDir, StoredCounters),
}

struct Running {
    route: String,
    active: Arc<ActiveConfig>,
    ticket: Option<Box<Ticket>>,
    receipt: Option<Receipt>,
}

impl Files {
    pub(super) fn new(defect: Option<Defect>) -> Self {
        let parse = |file| {
            let mut text = text(file);
            if defect == Some(Defect::RenameLosesCredits) {
                text = text.replace("renamed_from: credits, ", "");
            }
            if defect == Some(Defect::NoRollover) {
                text = text.replace(", rollover: 50%", "");
            }
            Config::parse("model.yaml", &text, "".as_ref()).unwrap()
        };
        let both = [false, true];
        let configs = both.map(|overflows| {
            both.map(|is_renamed| {
                both.map(|is_strict| parse(File { is_renamed, is_strict, overflows }))
            })
        });
        Self {
            configs,
            runtime: tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap(),
        }
    }
}

impl Storage {
    fn decider(&self, clock: Arc<dyn Clock>) -> Arc<Decider> {
        let secret = KeySecret::new([3; 16]);
        let empty = ActiveConfig::new(Vec::new(), ResponseOptions::default(), &secret);
        Arc::new(match self {
            Self::Replica(ledger) => Arc::clone(ledger).decider(empty, secret, clock),
            Self::Files(_, stored) => Decider::stored(empty, stored),
        })
    }
}

impl<'a> Product<'a> {
    pub(super) fn new(
        files: &'a Files,
        billing_day: u64,
        is_single: bool,
        defect: Option<Defect>,
    ) -> Self {
        let clock = Arc::new(ManualClock::starting_at(START));
        let shared: Arc<dyn Clock> = Arc::<ManualClock>::clone(&clock);
        let storage = if is_single {
            let dir = tempfile::tempdir().unwrap();
            let stored = StoredCounters::open(dir.path(), BOUNDS, Arc::clone(&shared)).unwrap();
            Storage::Files(dir, stored)
        } else {
            Storage::Replica(FakeLedger::new(BOUNDS, 100, &shared))
        };
        let registry = Registry::in_memory(Arc::clone(&shared));
        let sources = SharedAuthState::new(Arc::clone(&registry), files.runtime.handle().clone());
        let decider = storage.decider(shared);
        let (file, key, running) = Default::default();
        let mut product =
            Self { files, file, defect, clock, registry, sources, storage, decider, key, running };
        product.reload(file);
        product.upsert(json!({"tier": "free", "billing_day": billing_day}));
        let keys = KeyHandler { decider: &product.decider, registry: &product.registry };
        let request = from_value(json!({"client": "acme"})).unwrap();
        product.key =
            handle(keys, op::CreateKey { dry_run: false, body: request }).unwrap().key.unwrap();
        product
    }

    pub(super) fn start(&mut self, kind: Kind) -> u16 {
        let route = format!("{kind:?}").to_lowercase();
        let request = AuthRequest {
            method: "POST",
            scheme: "http",
            host: "api",
            target: &format!("/{route}"),
            headers: Headers::by_line(vec![("x-api-key", self.key.as_bytes())]),
            context: vec![(REPORTS_END_KEY, "true"), (REFUNDS_KEY, "true")],
            ..AuthRequest::default()
        };
        let (service, active) =
            (AuthzService::new(Arc::clone(&self.decider), Api::Edge), self.decider.snapshot());
        let checked = service.check_with(&active, &request, None, |result| {
            let status = result.verdict.outcome.as_ref().map_or_else(|it| it.status(), |_| 200);
            (status, result.ticket, result.receipt)
        });
        let (status, ticket, receipt) = checked.block_on();
        if let Some(ticket) = &ticket {
            self.update(ticket, HoldAction::Renew(HOLD_TERM));
        }
        self.running.extend((status == 200).then_some(Running { route, active, ticket, receipt }));
        status
    }

    /// Reports the end twice, as a holder does whose reply was lost.
    pub(super) fn end(&mut self, index: usize, ending: Ending) {
        let Running { route, mut active, ticket, receipt } = self.running.remove(index);
        if self.defect == Some(Defect::PriceOfTheEnd) {
            active = self.decider.snapshot();
        }
        if let Some(ticket) = ticket {
            let costs =
                ticket.costs(active.authorization.authorizer.limits(&route), &summary(ending));
            (0..2).for_each(|_| self.update(&ticket, SettledCost::action(&costs)));
        }
        if let Some(text) =
            receipt.filter(|_| ending == Ending::NotSent).and_then(|it| self.decider.seal(it))
        {
            let request = RedeemRequest { receipt: text.into(), ..RedeemRequest::default() };
            (0..2).for_each(|_| assert!(self.decider.redeem(&request).block_on().refunded));
        }
    }

    pub(super) fn top_up(&self, id: u64, amount: u64, expires: Option<u64>) -> Option<i64> {
        let expires = expires.map(|day| rfc3339(START.plus(Duration::from_secs(day * 86_400))));
        let limit = self.file.name("credits");
        let body = json!({"limit": limit, "client": "acme", "id": id.to_string(), "amount": amount, "expires": expires});
        let op = op::ChangeCredits { dry_run: false, body: from_value(body).unwrap() };
        self.files.runtime.block_on(handle_async(self.clients(), op)).ok().map(|it| it.balance)
    }

    pub(super) fn set_tier(&self, is_pro: bool) {
        self.upsert(json!({"tier": self.file.tier(is_pro)}));
    }

    pub(super) fn reload(&mut self, file: File) {
        self.file = file;
        let config = &self.files.configs[usize::from(file.overflows)][usize::from(file.is_renamed)]
            [usize::from(file.is_strict)];
        let routes = Arc::new(authorization(&config.authorization, &self.sources));
        let active = ActiveConfig::new(
            config.domains().unwrap(),
            config.responses.clone(),
            self.decider.secret(),
        );
        self.decider.replace(active.with_authorization(routes));
    }

    /// Lets the holds expire in the order of their requests, and then the days pass.
    pub(super) fn wait(&self, days: u64) {
        for ticket in self.running.iter().filter_map(|request| request.ticket.as_ref()) {
            self.update(ticket, HoldAction::Renew(HOLD_MIN));
            self.advance(HOLD_MIN);
        }
        self.advance(Duration::from_secs(days * 86_400));
    }

    /// The holder survives, as a standalone edge does. Records stay in memory.
    pub(super) fn restart(&mut self, is_crash: bool) {
        self.clock.advance(Duration::from_millis(1));
        let clock: Arc<dyn Clock> = Arc::<ManualClock>::clone(&self.clock);
        match &mut self.storage {
            Storage::Replica(ledger) => ledger.restart(),
            Storage::Files(dir, stored) => {
                if !is_crash {
                    drop(stored.maintain().unwrap());
                }
                *stored = StoredCounters::open(dir.path(), BOUNDS, Arc::clone(&clock)).unwrap();
            }
        }
        self.decider = self.storage.decider(clock);
        self.reload(self.file);
    }

    /// The sum of an export's rows, or its error.
    pub(super) fn exported(&self, query: &str) -> Result<i64, String> {
        let history = handle(self.clients(), with_query::<op::UsageHistory>(query));
        Ok(history.map_err(|error| error.message)?.totals.iter().map(|row| row.used).sum())
    }

    pub(super) fn books(&self) -> Books {
        let history = handle(self.clients(), with_query::<op::UsageHistory>("by=tier"));
        let mut totals = BTreeMap::<_, [u64; 2]>::new();
        for row in history.unwrap().totals {
            let terms = (row.limit, row.date, row.tier.unwrap(), row.quota.unwrap());
            let [used, estimated] = totals.entry(terms).or_default();
            *used = used.checked_add_signed(row.used).unwrap();
            *estimated = estimated.checked_add_signed(row.estimated).unwrap();
        }
        totals.retain(|_, sums| *sums != [0, 0]);
        let page = handle(self.clients(), with_query::<op::Balances>("")).unwrap();
        let credits = &page.balances[0];
        Books {
            totals,
            balance: credits.balance,
            bought: credits.bought,
            expired: credits.expired.unwrap_or(0),
        }
    }

    pub(super) fn advance(&self, time: Duration) {
        self.clock.advance(time);
        // One round keeps the records fresh.
        let _runtime = self.files.runtime.enter();
        self.registry.follow_records().now_or_never();
        let ledger = self.decider.ledger();
        match ledger.local() {
            Some(local) => local.sweep(&|| self.decider.now()),
            None => drop(ledger.execute(Call::new(Command::Tick), None).block_on()),
        }
    }

    fn clients(&self) -> ClientHandler<'_> {
        ClientHandler { decider: &self.decider, registry: &self.registry }
    }

    fn upsert(&self, change: Value) {
        let body = from_value(change).unwrap();
        handle(self.clients(), op::UpsertClient { name: "acme".into(), dry_run: false, body })
            .unwrap();
    }

    fn update(&self, ticket: &Ticket, action: HoldAction) {
        self.decider.update_holds(vec![HoldUpdate { id: ticket.id, action }], None).block_on();
    }
}

fn text(file: File) -> String {
    let [monthly, credits] = ["monthly", "credits"].map(|name| file.name(name));
    let start = |name| match file.is_renamed {
        true => format!("{}: {{renamed_from: {name}, ", file.name(name)),
        false => format!("{name}: {{"),
    };
    let route = |id: &str, cost: &str| {
        let limits = match file.overflows {
            true => format!("[{{name: {monthly}, else: {credits}, {cost}}}]"),
            false => format!("[{{name: {monthly}, {cost}}}, {{name: {credits}, {cost}}}]"),
        };
        format!("{{id: {id}, match: {{path: /{id}}}, auth: keys, limits: {limits}}}")
    };
    let (price, rollover) = (file.price(), if file.overflows { ", rollover: 50%" } else { "" });
    format!(
        "node: {{data_dir: data}}
providers: {{keys: {{api_key: {{}}}}}}
limits:
  {}by: [client], limit: {}, window: month, metered: true{rollover}}}
  {}by: [client], limit: {}, window: never, status: 402}}
tiers: {{free: {{}}, {}{monthly}: {}, {credits}: {}}}}}
routes: [{}, {}, {}]",
        start("monthly"),
        file.monthly(false),
        start("credits"),
        file.credits(false),
        start("pro"),
        file.monthly(true),
        file.credits(true),
        route("fixed", "cost: 3"),
        route("response", &format!("reserve: 10, cost: \"{price} * response.body['/cost']\"")),
        route("usage", &format!("reserve: 20, usage: openai_chat, cost: {price} * usage.total")),
    )
}

/// The edge's report of each ending.
fn summary(ending: Ending) -> ResponseSummary {
    let sent = ResponseSummary {
        reached_upstream: true,
        prompt: Some(Prompt { tokens: PROMPT, ..Prompt::default() }),
        ..ResponseSummary::default()
    };
    let usage = |output, is_final| Some(Usage { output, is_final, ..Usage::default() });
    let streaming = ResponseSummary {
        status: Some(200),
        output: Output::Text,
        usage: usage(SEEN, false),
        ..sent.clone()
    };
    match ending {
        Ending::NotSent => ResponseSummary::default(),
        Ending::UpstreamFails => ResponseSummary { status: Some(504), has_failed: true, ..sent },
        Ending::ClientLeaves => streaming,
        Ending::NoValues => ResponseSummary { is_complete: true, ..streaming },
        Ending::Complete(value) => {
            let members = vec![("/cost".into(), value.to_string())];
            ResponseSummary { is_complete: true, usage: usage(value, true), members, ..streaming }
        }
    }
}
