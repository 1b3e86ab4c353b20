//! What a command line calls: the command and its flags. By this a call without its last word is completed, and
//! nobody is sent back to the command that has just failed.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};

use super::Cli;

/// What a command does that is called without one of those below it.
const USUAL: [(&str, &str); 10] = [
    ("tollgate limits", "list"),
    ("tollgate counters", "top"),
    ("tollgate reservations", "list"),
    ("tollgate keys", "list"),
    ("tollgate revocations", "list"),
    ("tollgate canary", "status"),
    ("tollgate cluster", "status"),
    ("tollgate admin", "whoami"),
    ("tollgate admin token", "list"),
    ("tollgate import", "jwt-authn"),
];

/// The words of a call, with the usual command where one is missing; flags may be those of the usual one.
pub(super) fn completed(words: Vec<OsString>) -> Vec<OsString> {
    let wrong = |words: &[OsString]| Cli::try_parse_from(words).err().map(|error| error.kind());
    let is_without_flag = match wrong(&words) {
        Some(
            ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ) => true,
        Some(ErrorKind::UnknownArgument) => false,
        _ => return words,
    };
    let group = Called::by(words.iter().skip(1)).command;
    let Some((name, usual)) = USUAL.iter().find(|(name, _)| *name == group) else { return words };
    let last = name.rsplit(' ').next().unwrap_or_default();
    let at = words.iter().skip(1).position(|word| word == last).map_or(words.len(), |at| at + 2);
    let mut whole = words.clone();
    whole.insert(at, OsString::from(usual));
    let is_understood = is_without_flag || wrong(&whole) != Some(ErrorKind::UnknownArgument);
    if is_understood { whole } else { words }
}

/// A command and its flags.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Called {
    /// With all words that lead to it.
    pub(super) command: String,
    /// By their long names.
    flags: Vec<String>,
}

impl Called {
    /// What these words call, those behind `tollgate`, as far as they name something.
    pub(super) fn by(words: impl Iterator<Item = impl Into<OsString>>) -> Self {
        let mut root = Cli::command();
        root.build();
        let mut called = Self { command: "tollgate".to_owned(), flags: Vec::new() };
        let mut command = &root;
        for word in words.map(Into::into) {
            let text = word.to_string_lossy();
            if let Some(long) = text.strip_prefix("--") {
                called.flags.extend(long.split('=').next().map(str::to_owned));
            } else if let Some(short) = text.strip_prefix('-').and_then(|text| text.chars().next())
            {
                let argument = command.get_arguments().find(|it| it.get_short() == Some(short));
                called.flags.extend(argument.and_then(|it| it.get_long()).map(str::to_owned));
            } else if let Some(found) = command.find_subcommand(&word) {
                called.command.push_str(&format!(" {}", found.get_name()));
                command = found;
            }
        }
        called
    }

    /// Whether `next` is this call again: the same command without a flag that is new.
    pub(super) fn is_repeated_by(&self, next: &str) -> bool {
        let Some(words) = next.strip_prefix("tollgate ") else { return next == self.command };
        let next = Self::by(words.split(' '));
        next.command == self.command && next.flags.iter().all(|flag| self.flags.contains(flag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn called(words: &str) -> Called {
        Called::by(words.split(' '))
    }

    #[test]
    fn a_wrong_call_is_sent_to_the_help_of_its_command() {
        for (call, expected) in [
            ("status --no", "tollgate status"),
            ("admin token create", "tollgate admin token create"),
            ("-o json admin whoami x", "tollgate admin whoami"),
            ("nothing", "tollgate"),
            ("", "tollgate"),
        ] {
            assert_eq!(called(call).command, expected);
        }
    }

    #[test]
    fn the_same_command_is_another_only_with_a_new_flag() {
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
            assert_eq!(called(call).is_repeated_by(next), expected, "{call}: {next}");
        }
    }

    #[test]
    fn flags_of_the_usual_command_do_without_its_name() {
        let words = |call: &str| call.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (call, expected) in [
            ("tollgate limits --domain a", "tollgate limits list --domain a"),
            ("tollgate counters -o json --by fill", "tollgate counters top -o json --by fill"),
            ("tollgate counters --by nothing", "tollgate counters top --by nothing"),
            ("tollgate keys --client keys", "tollgate keys list --client keys"),
            ("tollgate keys --nothing", "tollgate keys --nothing"),
            ("tollgate keys revoke --nothing", "tollgate keys revoke --nothing"),
            ("tollgate --nothing", "tollgate --nothing"),
        ] {
            assert_eq!(completed(words(call)), words(expected), "{call}");
        }
    }

    #[test]
    fn a_command_without_its_last_word_does_the_usual() {
        for (group, usual) in USUAL {
            let words = group.split(' ').map(OsString::from).collect::<Vec<_>>();
            let completed = completed(words.clone());
            assert_eq!(completed[words.len()..], [OsString::from(usual)], "{group}");
        }
        for whole in
            [&["tollgate"][..], &["tollgate", "limits", "list"], &["tollgate", "keys", "x"]]
        {
            let words: Vec<_> = whole.iter().map(OsString::from).collect();
            assert_eq!(completed(words.clone()), words);
        }
    }
}
