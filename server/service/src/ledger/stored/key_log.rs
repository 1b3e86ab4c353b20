//! A single node's idempotency keys on disk, so that a retry after a restart takes effect once.
//!
//! A caller's key is written before its call, and again with the response. Two files take turns, each
//! for as long as a key lasts. They are never synced, because a reboot outlasts callers' keys.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, BufMut as _, Bytes};
use parking_lot::Mutex;
use tollgate_core::idempotency::RETENTION;
use tollgate_core::key::Fingerprint;
use tollgate_core::time::{Wall, saturating_nanos};

use super::frames;
use crate::events::{self, log};

/// Twice the largest response.
const RECORD_BYTES_MAX: usize = 128 << 10;

/// More than the cache of responses holds.
const FILE_BYTES_MAX: usize = 192 << 20;

/// The keys of this run, and those that the previous one has left.
pub(crate) struct KeyLog {
    dir: PathBuf,
    state: Mutex<State>,
}

/// What is known of the call with one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeyState {
    /// The call's outcome is unknown.
    Started,
    Responded(Bytes),
    /// The call has changed nothing.
    Failed,
}

#[derive(Default)]
struct State {
    earlier: HashMap<Box<[u8]>, Record>,
    /// The turn of the latest record.
    turn: u64,
    /// That turn's file and the bytes written to it; an error ends the turn's writes.
    file: Option<io::Result<(File, usize)>>,
}

struct Record {
    at: Wall,
    fingerprint: Fingerprint,
    state: KeyState,
}

impl KeyLog {
    /// Reads the keys that are still valid. A missing or damaged record is a forgotten key.
    pub(super) fn open(dir: &Path, now: Wall) -> Self {
        let mut state = State::default();
        for turn in [turn_of(now) + 1, turn_of(now)] {
            let _ = state.read(dir, turn, now);
        }
        Self { dir: dir.to_owned(), state: Mutex::new(state) }
    }

    /// The call with this key that the previous run has seen, or whose outcome is unknown.
    pub(crate) fn earlier(&self, key: &str, now: Wall) -> Option<(Fingerprint, KeyState)> {
        let state = self.state.lock();
        let record = state.earlier.get(key.as_bytes()).filter(|it| it.is_kept(now))?;
        (record.state != KeyState::Failed).then(|| (record.fingerprint, record.state.clone()))
    }

    /// Keeps a call with an unknown outcome from being executed again in this run.
    pub(crate) fn keep_unknown(&self, key: &str, fingerprint: Fingerprint, at: Wall) {
        let record = Record { at, fingerprint, state: KeyState::Started };
        self.state.lock().earlier.insert(key.as_bytes().into(), record);
    }

    /// Records the state of a call.
    pub(crate) fn write(&self, key: &str, fingerprint: Fingerprint, state: &KeyState, now: Wall) {
        let mut frame = Vec::new();
        frames::push(&mut frame, |record| {
            for number in [now.as_nanos(), fingerprint.high(), fingerprint.low(), key.len() as u64]
            {
                record.put_u64_le(number);
            }
            record.put_slice(key.as_bytes());
            match state {
                KeyState::Started => record.put_u8(0),
                KeyState::Failed => record.put_u8(1),
                KeyState::Responded(response) => record.put([2].chain(&response[..])),
            }
        });
        let mut state = self.state.lock();
        if let Err(error) = state.append(&self.dir, &frame, now) {
            log!(events::COUNTERS_NOT_SAVED, folder = %self.dir.display(), %error, "cannot save idempotency keys");
            state.file = Some(Err(error));
        }
    }

    /// Frees the expired keys.
    pub(crate) fn sweep(&self, now: Wall) {
        let earlier = &mut self.state.lock().earlier;
        earlier.retain(|_, record| record.is_kept(now));
        earlier.shrink_to_fit();
    }
}

impl State {
    fn read(&mut self, dir: &Path, turn: u64, now: Wall) -> io::Result<()> {
        let mut reader = frames::Reader::open(&path_of(dir, turn), RECORD_BYTES_MAX)?;
        while reader.offset < FILE_BYTES_MAX as u64 {
            if let Some(bytes) = reader.next_record()? {
                if let Some((key, record)) = Record::parse(bytes).filter(|(_, it)| it.is_kept(now))
                {
                    self.turn = self.turn.max(turn_of(record.at));
                    self.earlier.insert(key.into(), record);
                }
            } else if reader.skip_gap()?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn append(&mut self, dir: &Path, frame: &[u8], now: Wall) -> io::Result<()> {
        let turn = turn_of(now);
        // A call may have read the clock just before another began this turn.
        let is_new_turn = turn != self.turn && turn + 1 != self.turn;
        if is_new_turn {
            self.turn = turn;
        }
        if is_new_turn || self.file.is_none() {
            let file = File::options()
                .create(true)
                .append(true)
                .mode(0o600)
                .open(path_of(dir, self.turn))?;
            if is_new_turn {
                file.set_len(0)?;
            }
            self.file = Some(Ok((file, 0)));
        }
        let Some(Ok((file, bytes))) = &mut self.file else { return Ok(()) };
        *bytes += frame.len();
        if *bytes > FILE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        file.write_all(frame)
    }
}

impl Record {
    fn is_kept(&self, now: Wall) -> bool {
        now.abs_diff(self.at) < RETENTION
    }

    fn parse(mut bytes: &[u8]) -> Option<(&[u8], Self)> {
        let mut number = || bytes.try_get_u64_le().ok();
        let at = Wall::from_nanos(number()?);
        let fingerprint = Fingerprint::from_halves(number()?, number()?);
        let length = number()?.try_into().ok()?;
        let (key, rest) = bytes.split_at_checked(length)?;
        let state = match rest {
            [1] => KeyState::Failed,
            [2, response @ ..] => KeyState::Responded(Bytes::copy_from_slice(response)),
            _ => KeyState::Started,
        };
        Some((key, Self { at, fingerprint, state }))
    }
}

fn turn_of(at: Wall) -> u64 {
    at.as_nanos() / saturating_nanos(RETENTION)
}

fn path_of(dir: &Path, turn: u64) -> PathBuf {
    dir.join(format!("keys-{}", turn % 2))
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::NANOS_PER_SECOND;

    use super::*;

    #[test]
    fn keys_outlast_restarts_for_ten_seconds() {
        let dir = tempfile::tempdir().unwrap();
        let fingerprint = Fingerprint::from_halves(1, 2);
        let states = [KeyState::Started, KeyState::Responded("ok".into()), KeyState::Failed];
        let state_of = |second: u64| states[second as usize % 3].clone();
        for second in 100..145 {
            let now = Wall::from_nanos(second * NANOS_PER_SECOND);
            let log = KeyLog::open(dir.path(), now);
            for past in 100..second {
                let expected =
                    Some(state_of(past)).filter(|it| second - past < 10 && *it != KeyState::Failed);
                assert_eq!(log.earlier(&past.to_string(), now), Some(fingerprint).zip(expected));
            }
            log.write(&second.to_string(), fingerprint, &KeyState::Started, now);
            log.write(&second.to_string(), fingerprint, &state_of(second), now);
            log.state.lock().append(&log.dir, b"torn", now).unwrap();
            assert!(path_of(&log.dir, turn_of(now)).metadata().unwrap().len() < 1_000);
        }
    }
}
