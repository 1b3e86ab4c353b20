//! `tollgate dashboard`: a link that opens the dashboard once.

use clap::Args;
use tollgate_api::role::Role;
use tollgate_api::view::DashboardLink;

use super::client::AdminClient;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Style, human_time, sanitize};

const AFTER_HELP: &str = "\
The link opens once, and its session lasts 12 hours or until the node ends. It
takes the admin socket, so run this on the node's machine. From elsewhere,
forward the admin listener's port, or open /dashboard/ there and sign in with a
token.

Examples:
  tollgate dashboard                    look at everything
  tollgate dashboard --role operator    also reset counters, steer rollouts and change API keys
  xdg-open \"$(tollgate dashboard -o name)\"";

/// Arguments of `tollgate dashboard`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct DashboardArgs {
    /// What the session may do: `viewer`, `operator` or `admin`
    #[arg(long, value_name = "ROLE", default_value = "viewer", hide_possible_values = true)]
    role: Role,
    #[command(flatten)]
    reach: AdminClient,
}

impl DashboardArgs {
    /// Runs the command.
    pub(super) fn run(&self) -> CliResult {
        let body = serde_json::json!({ "role": self.role }).to_string();
        let link = self.reach.post("/v1/dashboard/links", &body)?;
        // A terminal's wrapping keeps a link in one piece; ours would not.
        self.reach.print_unwrapped(
            &link,
            |link: &DashboardLink| Vec::from_iter(link.url.clone()),
            text,
        )?;
        Ok(Exit::Success)
    }
}

fn text(link: &DashboardLink, _: &Style) -> String {
    format!(
        "{}\nopen it within {}: it works once, and signs you in as {}",
        sanitize(link.url.as_deref().unwrap_or_default()),
        human_time(link.expires_seconds as f64),
        sanitize(&link.role),
    )
}
