//! The targets of a block list, without the lines that are probably accidents.
//!
//! Nobody reads a public list before each import. Invalid entries stay, and the node reports them.

use ipnet::IpNet;
use tollgate_admin_api::networks::{is_huge, is_private};
use tollgate_config::excerpt;

use super::line;
use crate::importers::missing::is_missing;

/// Twice what a node stores. One range can stand for hundreds of networks.
const TARGETS_MAX: usize = 1_000_000;

/// The networks that an import skips unless a flag allows them.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct AllowedNetworks {
    /// Also block the private, loopback and link-local networks of a public list
    #[arg(long)]
    allow_private: bool,
    /// Also block networks larger than /8, or /16 for IPv6
    #[arg(long)]
    allow_large: bool,
}

/// A list that is ready to be sent.
#[derive(Debug, Default)]
pub(super) struct BlockList {
    pub(super) targets: Vec<Target>,
    /// Each starts with its line number.
    pub(super) warnings: Vec<String>,
}

/// A target as the admin API takes it.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) line: usize,
    /// The position of its entry among those of the file, from 0.
    pub(super) index: usize,
    pub(super) text: String,
}

impl BlockList {
    /// # Errors
    /// The list is too long.
    pub(super) fn parse(text: &str, mut allowed: AllowedNetworks) -> Result<Self, String> {
        let lines = text.lines().flat_map(|line| line.split('\r')).zip(1..);
        let entries = lines.filter_map(|(line, number)| Some((number, line::entry(line)?)));
        let entries: Vec<(usize, &str)> = entries.take(TARGETS_MAX + 1).collect();
        // A list without a public network is the operator's own.
        let mut networks = entries.iter().filter_map(|(_, entry)| line::networks(entry)).flatten();
        allowed.allow_private |= networks.all(|network| is_private(&network));
        let mut list = Self::default();
        for (index, &(line, entry)) in entries.iter().enumerate() {
            let networks = line::networks(entry);
            let may_be_cut = index > 0
                && index + 1 == entries.len()
                && networks.is_some()
                && text.ends_with(entry)
                && !entry.contains(['/', '\t']);
            let reason = match &networks {
                _ if may_be_cut && entries[..index].iter().all(|(_, it)| it.contains('\t')) => {
                    Some("the file ends within this line; download it again")
                }
                Some(networks) => allowed.objection(networks),
                None if is_missing(line::name(entry).unwrap_or(entry)) => {
                    Some("this marks a missing value")
                }
                None => None,
            };
            if let Some(reason) = reason {
                let entry = entry.replace('\t', " ");
                list.warnings.push(format!("{line}: skipped `{}`: {reason}", excerpt(&entry)));
            } else if let Some(networks) = networks {
                let texts = networks.iter().map(IpNet::to_string);
                list.targets.extend(texts.map(|text| Target { line, index, text }));
                if may_be_cut {
                    list.warnings.push(format!(
                        "{line}: the file ends without a line break; check that `{}` is complete",
                        excerpt(entry)
                    ));
                }
            } else {
                list.targets.push(Target { line, index, text: entry.to_owned() });
            }
            if list.targets.len().max(entries.len()) > TARGETS_MAX {
                return Err(format!("the list has more than the maximum of {TARGETS_MAX} targets"));
            }
        }
        Ok(list)
    }
}

impl AllowedNetworks {
    /// Why a line with these networks is skipped.
    fn objection(self, networks: &[IpNet]) -> Option<&'static str> {
        if !self.allow_large && networks.iter().any(is_huge) {
            Some("the network is very large, or the line is cut; `--allow-large` blocks it")
        } else if !self.allow_private && networks.iter().any(is_private) {
            Some("your own callers may use its private addresses; `--allow-private` blocks it")
        } else {
            None
        }
    }
}

#[cfg(test)]
#[path = "list_tests.rs"]
mod tests;
