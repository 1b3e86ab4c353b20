//! `tollgate admin`: the caller's identity, and admin tokens.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use tollgate_admin_api::op;
use tollgate_admin_api::role::{Permission, Role};
use tollgate_admin_api::tokens::{InvalidName, TTL_MAX, is_valid_name};
use tollgate_admin_api::view::{Revoked, TokenCreated, TokenRow, Tokens, Whoami};

use super::client::AdminClient;
use super::confirm::{ConfirmArgs, RunMode};
use super::duration;
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{Cell, Style, Table, Tone, cell, print_err, sanitize};

const AFTER_HELP: &str = "\
The default subcommand is `whoami`.

Examples:
  tollgate admin whoami
  tollgate admin token create --name grafana --role viewer
  tollgate admin token list";

const WHOAMI_HELP: &str = "\
On the admin socket, the node's user and root have the role `admin`.

Examples:
  tollgate admin whoami
  tollgate admin whoami --endpoint https://HOST:PORT --token-file FILE";

const TOKEN_HELP: &str = "\
The default subcommand is `list`. Creating and revoking tokens requires the role
`admin`.

Examples:
  tollgate admin token create --name grafana --role viewer
  tollgate admin token list
  tollgate admin token revoke ID --dry-run";

const CREATE_HELP: &str = "\
Send the token as `Authorization: Bearer TOKEN`. It matches
`tollgate_[0-9A-Za-z]{10}_[0-9A-Za-z]{49}`, and the group of ten characters is
its public ID. The node stores only a SHA-256 hash of the secret.

At most 1000 tokens are stored, including expired ones. To change a token,
create another and revoke the old one; both may have the same name. A process
without a data directory, such as a standalone edge, keeps tokens across a
restart only with `listeners.admin.tokens_file`.

Examples:
  tollgate admin token create --name grafana --role viewer
  tollgate admin token create --name billing --role caller --permission refund
  tollgate admin token create --name ci --role operator -o name > token
  tollgate admin token create --name root --role admin --expires never --dry-run";

const LIST_HELP: &str = "\
Examples:
  tollgate admin token list
  tollgate admin token list -o json | jq '.tokens[] | select(.is_expired).id'";

const REVOKE_HELP: &str = "\
Cluster members normally reject the token within milliseconds. Processes that
share only a `tokens_file` reject it after about a second. Deleting a token from
that file does not revoke it.

The command fails with `not_shared` if no leader accepted the revocation. This
node already rejects the token then, and sends the revocation to the other
members once a leader is elected. Without a `tokens_file`, a restart before that
undoes it, so repeat the command until it succeeds or the token is unknown.

Examples:
  tollgate admin token revoke ID --dry-run  show the token first
  tollgate admin token revoke ID --yes";

/// Arguments of `tollgate admin`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct AdminArgs {
    #[command(subcommand)]
    command: AdminCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum AdminCommand {
    /// Show your identity, role and permissions as the node sees them
    #[command(after_help = WHOAMI_HELP)]
    Whoami,
    /// Create, list and revoke admin tokens
    #[command(after_help = TOKEN_HELP)]
    Token {
        #[command(subcommand)]
        command: TokenCommand,
    },
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Create an admin token and print it once
    #[command(after_help = CREATE_HELP)]
    Create {
        /// Name for lists and audit events: 1 to 64 letters, digits or characters of `._-@/:`
        #[arg(long, value_parser = token_name)]
        name: String,
        /// Role on the admin API
        #[arg(long)]
        role: TokenRole,
        /// Permission on the decision API; repeatable. The roles `operator` and `admin` have all
        /// permissions
        #[arg(long = "permission", value_name = "PERMISSION")]
        permissions: Vec<Permission>,
        /// Lifetime, from `1s` to `3650d`, or `never` [default: `never` for the role `caller`, else
        /// `90d`]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        expires: Option<Ttl>,
        /// Print the result without creating a token
        #[arg(long)]
        dry_run: bool,
    },
    /// List admin tokens without their secrets
    #[command(after_help = LIST_HELP)]
    List,
    /// Revoke an admin token
    #[command(after_help = REVOKE_HELP)]
    Revoke {
        /// Token ID: the ten characters after `tollgate_`
        id: String,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
}

/// The values of `--role`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TokenRole {
    /// Read everything on the admin API
    Viewer,
    /// Also change counters, API keys, revocations, blocks and rollouts; has every permission
    Operator,
    /// Also create and revoke admin tokens
    Admin,
    /// Manage clients, API keys and credits, and read their usage; nothing else
    Billing,
    /// No access to the admin API; for callers of the decision API
    Caller,
}

impl TokenRole {
    const fn role(self) -> Option<Role> {
        match self {
            Self::Viewer => Some(Role::Viewer),
            Self::Operator => Some(Role::Operator),
            Self::Admin => Some(Role::Admin),
            Self::Billing => Some(Role::Billing),
            Self::Caller => None,
        }
    }
}

/// A token's lifetime; `None` for unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ttl(Option<Duration>);

fn parse_ttl(text: &str) -> Result<Ttl, String> {
    duration::parse_lifetime(text, TTL_MAX).map(Ttl)
}

fn token_name(text: &str) -> Result<String, String> {
    is_valid_name(text).then(|| text.to_owned()).ok_or_else(|| InvalidName.to_string())
}

impl AdminArgs {
    pub(super) fn run(&self) -> CliResult {
        let client = &self.reach;
        match &self.command {
            AdminCommand::Whoami => {
                let who = |whoami: &Whoami| vec![whoami.who.clone()];
                client.print(&client.call(&op::Whoami {})?, who, whoami_text)?;
            }
            AdminCommand::Token { command } => self.token(command)?,
        }
        Ok(Exit::Success)
    }

    fn token(&self, command: &TokenCommand) -> Result<(), CliError> {
        let client = &self.reach;
        match command {
            TokenCommand::List => {
                let ids = |all: &Tokens| all.tokens.iter().map(|row| row.id.clone()).collect();
                let body = client.call(&op::ListTokens {})?;
                client.print(&body, ids, list)?;
                if body.read().is_ok_and(|all: Tokens| all.end_with_node && !all.tokens.is_empty())
                {
                    print_err(EPHEMERAL_NOTE);
                }
                Ok(())
            }
            TokenCommand::Create { name, role, permissions, expires, dry_run } => {
                let body = op::CreateTokenRequest {
                    name: name.clone(),
                    role: role.role(),
                    permissions: permissions.clone(),
                    expires_seconds: expires.map(|ttl| ttl.0.map(|ttl| ttl.as_secs())),
                };
                let body = client.call(&op::CreateToken { dry_run: *dry_run, body })?;
                // Print the token rather than its name: it cannot be retrieved later.
                let token = |created: &TokenCreated| created.token.iter().cloned().collect();
                client.print(&body, token, created_text)?;
                if body.read().is_ok_and(|created: TokenCreated| created.end_with_node) {
                    print_err(EPHEMERAL_NOTE);
                }
                Ok(())
            }
            TokenCommand::Revoke { id, consent } => {
                let change = format!("permanently revoke admin token `{id}`");
                let command_line = format!("tollgate admin token revoke {}", sanitize(id));
                let dry_run = consent.confirm(&change, id, &command_line)? == RunMode::DryRun;
                let op = op::RevokeToken { id: id.clone(), dry_run };
                let ids = |revoked: &Revoked| vec![revoked.revoked.id.clone()];
                client.print(&client.call(&op)?, ids, revoked_text)
            }
        }
    }
}

fn whoami_text(whoami: &Whoami, _: &Style) -> String {
    let Whoami { who, role, permissions } = whoami;
    let (who, role) = (sanitize(who), sanitize(&cell(role.as_ref())));
    let permissions = joined(permissions);
    format!("identity     {who}\nrole         {role}\npermissions  {permissions}\n")
}

fn joined(permissions: &[String]) -> String {
    if permissions.is_empty() { "-".to_owned() } else { sanitize(&permissions.join(", ")) }
}

fn list(tokens: &Tokens, style: &Style) -> String {
    let mut table = Table::new(&["=ID", "NAME", "ROLE", "PERMISSIONS", "EXPIRES", "+CREATED"]);
    for row in &tokens.tokens {
        let expired = row.is_expired.then_some(Tone::Bad);
        table.row([
            Cell::from(row.id.clone()),
            row.name.clone().into(),
            role(row).into(),
            joined(&row.permissions).into(),
            Cell::toned(expires(row), expired),
            row.created_at.clone().into(),
        ]);
    }
    table.text(style, "No admin tokens")
}

const EPHEMERAL_NOTE: &str = "warning: admin tokens are lost on restart, because this process has no \
                              data directory; to keep them, set `listeners.admin.tokens_file`";

fn created_text(created: &TokenCreated, _: &Style) -> String {
    let verb = if created.dry_run { "Would create" } else { "Created" };
    let mut text = format!("{verb} admin token {}\n", line(&created.made));
    match &created.token {
        Some(token) => {
            text.push_str(&format!("{}\n", sanitize(token)));
            text.push_str(
                "Save this token now. It will not be shown again.\n\
                 Send it in the header `Authorization: Bearer TOKEN`.\n",
            );
        }
        None => text.push_str("Dry run: no token was created\n"),
    }
    text
}

fn revoked_text(revoked: &Revoked, _: &Style) -> String {
    let verb = if revoked.dry_run { "Would revoke" } else { "Revoked" };
    format!("{verb} admin token {}\n", line(&revoked.revoked))
}

fn line(row: &TokenRow) -> String {
    let TokenRow { id, name, permissions, .. } = row;
    let (role, expires) = (role(row), expires(row));
    let id = if id.is_empty() { String::new() } else { format!("ID {id}, ") };
    let permissions =
        if permissions.is_empty() { "none".to_owned() } else { permissions.join(" ") };
    sanitize(&format!(
        "{name} ({id}role {role}, extra permissions {permissions}, expires {expires})"
    ))
}

fn role(row: &TokenRow) -> String {
    row.role.clone().unwrap_or_else(|| "caller".to_owned())
}

fn expires(row: &TokenRow) -> String {
    let at = row.expires_at.as_deref().unwrap_or("never");
    if row.is_expired { format!("{at} (expired)") } else { at.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> TokenRow {
        TokenRow {
            id: "0123456789".into(),
            name: "ci".into(),
            role: None,
            permissions: vec!["refund".into()],
            created_at: "1970".into(),
            expires_at: Some("1971".into()),
            is_expired: true,
        }
    }

    #[test]
    fn ttl_is_duration_or_never() {
        assert_eq!(parse_ttl("never"), Ok(Ttl(None)));
        assert_eq!(parse_ttl("90d"), Ok(Ttl(Some(Duration::from_secs(90 * 86_400)))));
        for invalid in ["", "0s", "999ms", "90", "-1d", "Never", "soon"] {
            assert!(parse_ttl(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn created_token_is_printed_once() {
        let token = Some("tollgate_secret".to_owned());
        let created = TokenCreated { made: row(), token, end_with_node: true, dry_run: false };
        let text = created_text(&created, &Style::default());
        assert!(text.contains("\ntollgate_secret\n"), "{text}");
        let dry = TokenCreated { token: None, dry_run: true, ..created };
        assert_ne!(created_text(&dry, &Style::default()).lines().next(), text.lines().next());
        assert!(!format!("{dry:?}").contains("secret"));
    }

    #[test]
    fn list_shows_roles_and_expiry() {
        let tokens = Tokens { tokens: vec![row()], end_with_node: false };
        let text = list(&tokens, &Style::default());
        assert!(text.contains("caller  refund") && text.contains("1971"), "{text}");
        assert_ne!(expires(&row()), expires(&TokenRow { is_expired: false, ..row() }));
        let none = Tokens { tokens: Vec::new(), end_with_node: true };
        assert_eq!(list(&none, &Style::default()).lines().count(), 1);
    }
}
