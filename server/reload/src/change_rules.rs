//! Refuses a change that loses a guard or strands valuable data, at a start as at a reload.

use std::fmt::Display;
use std::path::PathBuf;

use tollgate_admin_api::view::Dependency;
use tollgate_config::stranded::{Baseline, Definitions, Finding};
use tollgate_config::{Config, Issue, Issues, Report};
use tollgate_service::decide::Decider;
use tollgate_service::dependencies::Census;
use tollgate_service::ledger::Groups;

use crate::events::{self, log};
use crate::stranded::{catch_up, read_counters};

const LOST_SCOPE: &str = "a provider without `issuer` is gone, so its revocations or blocks for \
                          `none` would apply to all issuers";

/// Judges each configuration of a process by the one before it.
#[derive(Debug, Default)]
pub struct ChangeRules {
    /// `None` if a starting process does not know its last configuration.
    baseline: Option<Baseline>,
    /// Keeps the baseline for the next start.
    data_dir: Option<PathBuf>,
}

/// When a configuration is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The other members may be starting too, so a member reads only what it stores itself.
    Start,
    Reload,
}

impl ChangeRules {
    /// Judges the configuration with which a process starts, once `decider` has it and its data.
    ///
    /// # Errors
    /// Everything for which a reload would have refused it.
    pub fn start(
        config: &Config,
        file: &dyn Display,
        data_dir: Option<PathBuf>,
        decider: &Decider,
    ) -> Result<Self, Report> {
        let baseline = data_dir.as_deref().and_then(Baseline::read);
        let mut rules = Self { baseline, data_dir };
        // Without a directory, no data has outlasted the last run.
        if rules.data_dir.is_some() {
            let judge = || rules.judge(config, &file.to_string(), decider, Occasion::Start);
            if let Err(report) = judge() {
                // The records may have been repaired while this member was down.
                if !decider.snapshot().authorization.clients.as_deref().is_some_and(catch_up) {
                    return Err(report);
                }
                judge()?;
            }
        }
        rules.accept(config);
        Ok(rules)
    }

    /// Lists all reasons to refuse `next`.
    pub(crate) fn judge(
        &self,
        next: &Config,
        file: &str,
        decider: &Decider,
        occasion: Occasion,
    ) -> Result<(), Report> {
        let mut issues = Issues::default();
        if let Some(baseline) = &self.baseline {
            for issue in baseline.vanished_files(next) {
                issues.push(issue);
            }
            if baseline.has_unnamed_issuer
                && let Some(registry) = &decider.snapshot().authorization.clients
                && registry.lacks_scoped_provider(&next.authorization.token_providers())
            {
                let help = "keep the provider until you have deleted them, and then create those \
                            that are still needed again";
                issues.push(Issue::with_file(file, LOST_SCOPE).with_help(help));
            }
        }
        for message in self.stranded(next, decider, occasion) {
            issues.push(Issue::with_file(file, message));
        }
        issues.into_report().map_or(Ok(()), Err)
    }

    /// Makes an active configuration the baseline.
    pub(crate) fn accept(&mut self, config: &Config) {
        let baseline = Baseline::new(config);
        if let Some(dir) = &self.data_dir
            && Baseline::read(dir).as_ref() != Some(&baseline)
            && let Err(error) = baseline.save(dir)
        {
            log!(
                events::CONFIG_BASELINE_NOT_SAVED,
                %error,
                "cannot save the configuration's names; the next start compares its file with \
                 earlier ones"
            );
        }
        self.baseline = Some(baseline);
    }

    /// A message for each part of the stored data that `next` must not strand.
    fn stranded(&self, next: &Config, decider: &Decider, occasion: Occasion) -> Vec<String> {
        let last = self.baseline.as_ref();
        let next = Definitions::new(&next.authorization);
        let refusal = |on: &Dependency| match last {
            Some(last) => next.refusal(last, on),
            None => next.refusal_without_baseline(on),
        };
        let is_refused = |on: &Dependency| refusal(on).is_some();
        let callers = last.map_or(&[][..], |last| &last.callers);
        let mut census = Census::new(decider, &is_refused).with_callers(callers);
        if last.is_none_or(|last| next.may_strand_records(last)) {
            census.read_records();
        }
        let groups = match occasion {
            Occasion::Start => decider.ledger().own_groups(),
            Occasion::Reload => Groups::ALL,
        };
        // A replica that has just moved away is its new member's to judge.
        if last.is_none_or(|last| next.may_strand_counters(last))
            && let Err(error) = read_counters(&mut census, groups)
            && occasion == Occasion::Reload
        {
            return vec![format!("cannot check whether this change strands counters: {error}")];
        }
        let mut messages = Vec::new();
        for finding in Finding::collect(&census.finish().dependencies, refusal) {
            let mut message = finding.to_string();
            if last.is_some_and(|last| next.is_left_retired(last, &finding.row.on.name)) {
                message.push_str(" after loading the previous file without that entry");
            }
            messages.push(message);
        }
        messages
    }
}
