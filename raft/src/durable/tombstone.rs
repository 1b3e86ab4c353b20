//! What a member remembers of a replica that it has deleted.
//!
//! The member keeps its id, and may get the group again. Members that missed its removal still count
//! on its vote and on the entries that it acknowledged, so it must not act as if it had neither.

use std::fs;
use std::io;
use std::path::Path;

use super::dir::write_atomic;
use crate::types::{LogId, RaftVote, log_id};

const MAGIC: [u8; 8] = *b"TOLLGONE";

/// The vote and the last entry of a deleted replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    /// Never marked as committed: the leader that it names may be long gone.
    pub(crate) vote: RaftVote,
    pub(crate) last: Option<LogId>,
}

impl Tombstone {
    /// Reads the file `name`; `None` if there is none.
    pub(crate) fn read(dir: &Path, name: &str) -> io::Result<Option<Self>> {
        let file = match fs::read(dir.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let corrupt = || io::Error::new(io::ErrorKind::InvalidData, format!("{name} is corrupt"));
        let [_, term, node, last_term, count] = *file.as_chunks().0 else { return Err(corrupt()) };
        let [term, node, last_term, count] = [term, node, last_term, count].map(u64::from_le_bytes);
        let last = count.checked_sub(1).map(|index| log_id(last_term, index));
        let tombstone = Self { vote: RaftVote::new(term, node), last };
        if tombstone.encode() == file { Ok(Some(tombstone)) } else { Err(corrupt()) }
    }

    /// Replaces the file `name`, and returns when it is on the disk.
    pub(crate) fn write(&self, dir: &Path, name: &str) -> io::Result<()> {
        write_atomic(dir, name, &self.encode())
    }

    /// The magic, the vote's term and node, the last entry's term, the number of entries, a CRC-32.
    fn encode(&self) -> Vec<u8> {
        let (last_term, count) = self.last.map_or((0, 0), |it| (it.leader_id.term, it.index + 1));
        let numbers = [self.vote.leader_id.term, self.vote.leader_id.voted_for, last_term, count];
        let mut file = [&MAGIC, numbers.map(u64::to_le_bytes).as_flattened()].concat();
        file.extend(crc32fast::hash(&file).to_le_bytes());
        file
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstone_survives_its_file_and_any_damage_is_found() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Tombstone::read(dir.path(), "3").unwrap(), None);
        for last in [None, Some(log_id(0, 0)), Some(log_id(4, 99))] {
            let tombstone = Tombstone { vote: RaftVote::new(5, 77), last };
            tombstone.write(dir.path(), "3").unwrap();
            assert_eq!(Tombstone::read(dir.path(), "3").unwrap(), Some(tombstone));
            let file = tombstone.encode();
            for at in 0..file.len() {
                let mut flipped = file.clone();
                flipped[at] ^= 1;
                for damaged in [&flipped, &file[..at]] {
                    fs::write(dir.path().join("3"), damaged).unwrap();
                    assert!(Tombstone::read(dir.path(), "3").is_err(), "byte {at}");
                }
            }
        }
    }
}
