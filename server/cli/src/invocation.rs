//! Identifies the invoked command and its flags, to insert default subcommands and to avoid
//! suggesting the command that just failed.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};

use super::Cli;

/// The default subcommand of each group.
const DEFAULT_SUBCOMMANDS: [(&str, &str); 12] = [
    ("tollgate limits", "list"),
    ("tollgate counters", "top"),
    ("tollgate reservations", "list"),
    ("tollgate clients", "list"),
    ("tollgate keys", "list"),
    ("tollgate revocations", "list"),
    ("tollgate blocks", "list"),
    ("tollgate canary", "status"),
    ("tollgate cluster", "status"),
    ("tollgate admin", "whoami"),
    ("tollgate admin token", "list"),
    ("tollgate import", "jwt-authn"),
];

/// Inserts the default subcommand if one is missing; the flags may belong to it.
pub(super) fn with_default_subcommand(args: Vec<OsString>) -> Vec<OsString> {
    let error_kind = |args: &[OsString]| Cli::try_parse_from(args).err().map(|error| error.kind());
    let is_without_flag = match error_kind(&args) {
        Some(
            ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ) => true,
        Some(ErrorKind::UnknownArgument) => false,
        _ => return args,
    };
    let group = Invocation::parse(args.iter().skip(1)).command;
    let Some((name, default)) = DEFAULT_SUBCOMMANDS.iter().find(|(name, _)| *name == group) else {
        return args;
    };
    let last = name.rsplit(' ').next().unwrap_or_default();
    let at = args.iter().skip(1).position(|arg| arg == last).map_or(args.len(), |at| at + 2);
    let mut full = args.clone();
    full.insert(at, OsString::from(default));
    let is_understood = is_without_flag || error_kind(&full) != Some(ErrorKind::UnknownArgument);
    if is_understood { full } else { args }
}

/// A command and its flags.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Invocation {
    /// The full command path.
    pub(super) command: String,
    /// By their long names.
    flags: Vec<String>,
}

impl Invocation {
    /// Parses the arguments after `tollgate`, ignoring unrecognized ones.
    pub(super) fn parse(args: impl Iterator<Item = impl Into<OsString>>) -> Self {
        let mut root = Cli::command();
        root.build();
        let mut invocation = Self { command: "tollgate".to_owned(), flags: Vec::new() };
        let mut command = &root;
        for arg in args.map(Into::into) {
            let text = arg.to_string_lossy();
            if let Some(long) = text.strip_prefix("--") {
                invocation.flags.extend(long.split('=').next().map(str::to_owned));
            } else if let Some(short) = text.strip_prefix('-').and_then(|text| text.chars().next())
            {
                let argument = command.get_arguments().find(|it| it.get_short() == Some(short));
                invocation.flags.extend(argument.and_then(|it| it.get_long()).map(str::to_owned));
            } else if let Some(found) = command.find_subcommand(&arg) {
                invocation.command.push_str(&format!(" {}", found.get_name()));
                command = found;
            }
        }
        invocation
    }

    /// Whether `next` is this call again: the same command without a flag that is new.
    pub(super) fn is_repeated_by(&self, next: &str) -> bool {
        let Some(args) = next.strip_prefix("tollgate ") else { return next == self.command };
        let next = Self::parse(args.split(' '));
        next.command == self.command && next.flags.iter().all(|flag| self.flags.contains(flag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invocation(args: &str) -> Invocation {
        Invocation::parse(args.split(' '))
    }

    #[test]
    fn invalid_call_resolves_to_its_command() {
        for (call, expected) in [
            ("status --no", "tollgate status"),
            ("admin token create", "tollgate admin token create"),
            ("-o json admin whoami x", "tollgate admin whoami"),
            ("nothing", "tollgate"),
            ("", "tollgate"),
        ] {
            assert_eq!(invocation(call).command, expected);
        }
    }

    #[test]
    fn only_new_flag_makes_suggestion_differ() {
        for (call, next, expected) in [
            ("status", "tollgate status", true),
            ("status -o json", "tollgate status -o json", true),
            ("status --output=json", "tollgate status -o json", true),
            ("status --socket /a", "tollgate status", true),
            ("check a.yaml", "tollgate check a.yaml", true),
            ("status", "tollgate status --token-file FILE", false),
            ("counters reset 1", "tollgate counters reset 1 --dry-run", false),
            ("serve -c a", "tollgate serve --config FILE --node NAME", false),
            ("counters show 1", "tollgate counters find", false),
            ("status", "ls -l /a", false),
        ] {
            assert_eq!(invocation(call).is_repeated_by(next), expected, "{call}: {next}");
        }
    }

    #[test]
    fn default_subcommand_accepts_its_flags() {
        let args = |call: &str| call.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (call, expected) in [
            ("tollgate limits --domain a", "tollgate limits list --domain a"),
            ("tollgate counters -o json --by fill", "tollgate counters top -o json --by fill"),
            ("tollgate counters --by nothing", "tollgate counters top --by nothing"),
            ("tollgate keys --client keys", "tollgate keys list --client keys"),
            ("tollgate keys --nothing", "tollgate keys --nothing"),
            ("tollgate keys revoke --nothing", "tollgate keys revoke --nothing"),
            ("tollgate --nothing", "tollgate --nothing"),
        ] {
            assert_eq!(with_default_subcommand(args(call)), args(expected), "{call}");
        }
    }

    #[test]
    fn missing_subcommand_gets_the_default() {
        for (group, default) in DEFAULT_SUBCOMMANDS {
            let args = group.split(' ').map(OsString::from).collect::<Vec<_>>();
            let completed = with_default_subcommand(args.clone());
            assert_eq!(completed[args.len()..], [OsString::from(default)], "{group}");
        }
        for full in [&["tollgate"][..], &["tollgate", "limits", "list"], &["tollgate", "keys", "x"]]
        {
            let args: Vec<_> = full.iter().map(OsString::from).collect();
            assert_eq!(with_default_subcommand(args.clone()), args);
        }
    }
}
