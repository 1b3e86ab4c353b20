//! Serves the operations on the node as a whole.

use tollgate_admin_api::{op, view};
use tollgate_service::decide::DecideError;
use tollgate_service::dependencies::Census;
use tollgate_service::ledger::Groups;

use super::Api;
use crate::error::ApiResult;
use crate::explain::{rate_limit, request};
use crate::request::{Call, Handle};
use crate::{acme, cluster, dashboard_links};

impl Handle<op::Explain> for &Api {
    async fn handle(self, op: op::Explain, _: &Call) -> ApiResult<view::Explained> {
        rate_limit::explain(&self.node.decider, &self.bounds, &op.body.0).await
    }
}

impl Handle<op::ExplainRequest> for &Api {
    async fn handle(self, op: op::ExplainRequest, _: &Call) -> ApiResult<view::ExplainedRequest> {
        request::explain(&self.node.decider, op.body).await
    }
}

impl Handle<op::Status> for &Api {
    async fn handle(self, _: op::Status, _: &Call) -> ApiResult<view::Status> {
        Ok(self.node.status())
    }
}

impl Handle<op::Dependencies> for &Api {
    async fn handle(self, _: op::Dependencies, _: &Call) -> ApiResult<view::Dependencies> {
        self.node.decider.ledger().catch_up(Groups::ALL).await.map_err(DecideError::from)?;
        let callers = self.node.decider.active().authorization.definitions.callers.clone();
        let mut census = Census::new(&self.node.decider, &|_| true)
            .with_callers(&callers)
            .with_running_windows();
        census.read_counters(Groups::ALL).await?;
        census.read_records();
        Ok(census.finish())
    }
}

impl Handle<op::Cluster> for &Api {
    async fn handle(self, op: op::Cluster, _: &Call) -> ApiResult<view::ClusterView> {
        Ok(self.cluster()?.view(op.hashes))
    }
}

impl Handle<op::ChangeCluster> for &Api {
    async fn handle(self, op: op::ChangeCluster, call: &Call) -> ApiResult<view::ClusterChanged> {
        cluster::change(self.cluster()?, call.write(op.dry_run), op.body).await
    }
}

impl Handle<op::RetryAcme> for &Api {
    async fn handle(self, op: op::RetryAcme, call: &Call) -> ApiResult<view::AcmeRetried> {
        acme::retry(&self.node.decider, &self.node.registry, call.write(op.dry_run)).await
    }
}

impl Handle<op::Activity> for &Api {
    async fn handle(self, op: op::Activity, _: &Call) -> ApiResult<view::Activity> {
        self.feed.read(op).await
    }
}

impl Handle<op::CreateDashboardLink> for &Api {
    async fn handle(
        self,
        op: op::CreateDashboardLink,
        call: &Call,
    ) -> ApiResult<view::DashboardLink> {
        dashboard_links::create(&self.access, self.listeners(), call.write(op.dry_run), op.body)
    }
}
