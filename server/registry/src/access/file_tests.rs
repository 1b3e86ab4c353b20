//! Tokens and revocations on the disk.

use std::os::unix::fs::{PermissionsExt as _, symlink};

use tollgate_api::role::{Permission, Role};

use super::*;
use crate::access::token::Token;
use crate::access::tokens::Record;

fn record(name: &str) -> Record {
    let token = Token::generate().unwrap();
    Record {
        id: token.id().into(),
        name: name.into(),
        role: Some(Role::Operator),
        permissions: [Permission::Refund].into_iter().collect(),
        digest: token.digest(),
        created: 1,
        expires: Some(2),
    }
}

fn known(records: &[Record]) -> TokenSet {
    let tokens = records.iter().map(|record| (record.id.clone(), record.clone())).collect();
    TokenSet { tokens, ..TokenSet::default() }
}

fn names(known: &TokenSet) -> Vec<&str> {
    let mut names: Vec<_> = known.tokens.values().map(|record| &*record.name).collect();
    names.sort_unstable();
    names
}

fn file(folder: &Path) -> TokensFile {
    TokensFile::new(folder.join("tokens.json"))
}

#[test]
fn what_is_written_is_read_back_and_is_its_owners_alone() {
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path());
    assert!(file.read().unwrap().tokens.is_empty());
    let mut all = known(&[record("a"), Record { role: None, expires: None, ..record("b") }]);
    all.revoke(&record("c"));
    // A node that ended while it wrote leaves half a file beside it.
    fs::write(folder.path().join("tokens.json.new"), "{\"vers").unwrap();
    file.join(&all, 0).unwrap();
    let read = file.read().unwrap();
    assert_eq!(format!("{read:?}"), format!("{all:?}"));
    let mut pairs = read.tokens.values().zip(all.tokens.values());
    assert!(pairs.all(|(a, b)| a.digest.is(&b.digest)));
    for name in ["tokens.json", "tokens.json.revoked", "tokens.json.lock"] {
        let mode = fs::metadata(folder.path().join(name)).unwrap().mode() & 0o7777;
        assert_eq!(mode, 0o600, "{name}: {mode:o}");
    }
    assert!(!folder.path().join("tokens.json.new").exists());
}

#[test]
fn an_old_copy_and_an_old_process_bring_no_revoked_token_back() {
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path());
    let (kept, revoked) = (record("kept"), record("revoked"));
    let both = file.join(&known(&[kept, revoked.clone()]), 0).unwrap();
    let old = fs::read(&file.path).unwrap();
    let mut all = both;
    all.revoke(&revoked);
    file.join(&all, 0).unwrap();
    fs::write(&file.path, &old).unwrap();
    // Whoever starts now, or has the old state in its memory, loses it.
    for knows in [TokenSet::default(), known(&[revoked])] {
        assert_eq!(names(&file.join(&knows, 0).unwrap()), ["kept"]);
        assert_eq!(names(&file.read().unwrap()), ["kept"]);
    }
}

#[test]
fn writers_at_the_same_time_lose_nothing_of_each_other() {
    let folder = tempfile::tempdir().unwrap();
    std::thread::scope(|threads| {
        for writer in 0..4 {
            let file = file(folder.path());
            threads.spawn(move || {
                for number in 0..4 {
                    file.join(&known(&[record(&format!("{writer}-{number}"))]), 0).unwrap();
                }
            });
        }
    });
    assert_eq!(file(folder.path()).read().unwrap().tokens.len(), 16);
}

#[test]
fn a_write_that_fails_leaves_what_was_there_and_no_half_beside() {
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path());
    file.join(&known(&[record("a")]), 0).unwrap();
    // Nothing can be written where a folder stands.
    let beside = folder.path().join("tokens.json.new");
    fs::create_dir(&beside).unwrap();
    let error = file.join(&known(&[record("b")]), 0).unwrap_err().to_string();
    assert!(error.contains("tokens.json: cannot be written"), "{error}");
    assert_eq!(names(&file.read().unwrap()), ["a"]);
    fs::remove_dir(&beside).unwrap();
    // No file takes the place of a folder, which is found out at the end.
    let place = folder.path().join("folder");
    fs::create_dir(&place).unwrap();
    assert!(replace(&place, b"text").is_err());
    assert!(!folder.path().join("folder.new").exists());
}

#[test]
fn what_no_node_wrote_is_refused_with_the_files_name() {
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path());
    file.join(&known(&[record("a")]), 0).unwrap();
    let right = fs::read_to_string(&file.path).unwrap();
    let token = &right[right.find('[').unwrap() + 1..right.rfind(']').unwrap()];
    for (text, expected) in [
        (String::new(), "is not what a node writes"),
        (right[..right.len() / 2].to_owned(), "is not what a node writes"),
        (right.replace("\"version\": 1", "\"version\": 2"), "has version 2"),
        (right.replace("\"created\"", "\"made\""), "is not what a node writes"),
        (right.replace(token, &format!("{token},{token}")), "twice"),
        (right.replace("\"a\"", "\"a\\nb\""), "a wrong `name`"),
        (right.replace("operator", "god"), "is not what a node writes"),
        (" ".repeat(FILE_BYTES_MAX + 1), "is larger than"),
    ] {
        fs::write(&file.path, text).unwrap();
        let error = file.read().unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains("tokens.json"), "{error}");
    }
    fs::write(&file.path, &right).unwrap();
    fs::write(folder.path().join("tokens.json.revoked"), "{}").unwrap();
    let error = file.read().unwrap_err().to_string();
    assert!(error.contains("tokens.json.revoked: is not what a node writes"), "{error}");
    fs::remove_file(folder.path().join("tokens.json.revoked")).unwrap();
    fs::set_permissions(&file.path, fs::Permissions::from_mode(0o606)).unwrap();
    let error = file.read().unwrap_err().to_string();
    assert!(error.contains("mode 0606"), "{error}");
    fs::remove_file(&file.path).unwrap();
    fs::create_dir(&file.path).unwrap();
    assert!(file.read().unwrap_err().to_string().contains("no regular file"));
}

#[test]
fn what_a_link_leads_to_is_replaced_and_the_link_stays() {
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path());
    let kept = folder.path().join("kept");
    fs::create_dir(&kept).unwrap();
    symlink("kept/real.json", &file.path).unwrap();
    // A link to nothing would lose what a disk holds that is not there yet.
    let error = file.read().unwrap_err().to_string();
    assert!(error.contains("a dangling symlink"), "{error}");
    assert!(file.join(&known(&[record("a")]), 0).is_err());
    let real = TokensFile::new(kept.join("real.json"));
    real.join(&known(&[record("a")]), 0).unwrap();
    file.join(&known(&[record("b")]), 0).unwrap();
    assert!(fs::symlink_metadata(&file.path).unwrap().is_symlink());
    for file in [&file, &real] {
        assert_eq!(names(&file.read().unwrap()), ["a", "b"]);
    }
}

#[test]
fn a_file_that_others_could_have_filled_is_doubted() {
    for (owner, mode, own, expected) in [
        (7, 0o600, 7, ""),
        (0, 0o644, 7, ""),
        (7, 0o660, 7, ""),
        (8, 0o600, 7, "belongs to the user 8"),
        (7, 0o600, 0, "belongs to the user 7"),
        (7, 0o602, 7, "mode 0602"),
    ] {
        let found = doubt(owner, mode, own).unwrap_or_default();
        assert_eq!(found.is_empty(), expected.is_empty(), "{found}");
        assert!(found.contains(expected), "{found}");
    }
}
