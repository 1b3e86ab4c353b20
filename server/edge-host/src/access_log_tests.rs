//! Tests of the access log's buffers and its file.

use std::fs;

use super::*;
use crate::json_line::JsonObject;

fn add(buffer: &CoreBuffer, key: &'static str, value: &str) {
    buffer.add(CallerId::default, |out| JsonObject::write(out, |line| line.add(key, value)));
}

#[test]
fn busy_core_gets_an_early_flush() {
    let handle = LogHandle(Arc::default());
    let core = handle.core_buffer();
    let line = "x".repeat(1_024);
    let mut buffers = Vec::new();
    for _ in 0..3 {
        (0..FLUSH_BYTES / line.len()).for_each(|_| add(&core, "path", &line));
        assert!(handle.0.requests.lock().flush);
        assert!(!handle.0.wait(Duration::from_secs(3_600)));
        handle.0.swap(&mut buffers);
        assert_eq!(buffers[0].len(), FLUSH_BYTES / line.len() * (line.len() + 12));
    }
}

/// Records each write, and takes only `free` bytes.
struct Disk {
    writes: Vec<String>,
    free: usize,
}

impl Write for Disk {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(self.free);
        self.free -= count;
        self.writes.push(String::from_utf8_lossy(&bytes[..count]).into_owned());
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn full_disk_spoils_only_the_line_that_it_cuts() {
    let mut disk = Disk { writes: Vec::new(), free: 6 };
    let mut is_mid_line = false;
    let mut rest = &b"one\ntwo\nthree\n"[..];
    write_lines(&mut disk, &mut rest, usize::MAX, &mut is_mid_line).unwrap_err();
    assert_eq!(rest, b"o\nthree\n");
    disk.free = 100;
    write_lines(&mut disk, &mut &b"four\n"[..], usize::MAX, &mut is_mid_line).unwrap();
    assert_eq!(disk.writes.concat(), "one\ntw\nfour\n");
}

#[test]
fn writes_to_a_pipe_are_short_and_end_with_a_line() {
    let mut disk = Disk { writes: Vec::new(), free: 100 };
    write_lines(&mut disk, &mut &b"a\nb\nc\nlonger\nd\n"[..], 5, &mut false).unwrap();
    assert_eq!(disk.writes, ["a\nb\n", "c\n", "longer\n", "d\n"]);
}

#[test]
fn lines_survive_log_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let moved = dir.path().join("moved");
    let to = LogTarget::File { path: path.clone(), mode: None };
    let mut sink = Sink::open(to.clone()).unwrap();
    sink.write(&[b"1\n".to_vec(), b"2\n".to_vec()]);
    fs::rename(&path, &moved).unwrap();
    sink.write(&[b"3\n".to_vec()]);
    assert_eq!(fs::read(&moved).unwrap(), b"1\n2\n");
    assert_eq!(fs::read(&path).unwrap(), b"3\n");
    let log = AccessLog::open(&to).unwrap();
    let cores = [log.handle().core_buffer(), log.handle().core_buffer()];
    cores.iter().for_each(|core| add(core, "path", "/\n\u{1b}\""));
    log.shutdown();
    let lines = fs::read_to_string(&path).unwrap();
    assert_eq!(lines, "3\n".to_owned() + &"{\"path\":\"/\\n\\u001b\\\"\"}\n".repeat(2));
}

#[test]
fn terminal_controls_are_escaped() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let log = AccessLog::open(&LogTarget::File { path: path.clone(), mode: None }).unwrap();
    add(&log.handle().core_buffer(), "user", "é\u{7f}\u{9b}\u{202e}\u{2029}");
    log.shutdown();
    let expected = "{\"user\":\"é\\u007f\\u009b\\u202e\\u2029\"}\n";
    assert_eq!(fs::read_to_string(&path).unwrap(), expected);
}

#[test]
fn mode_restricts_new_and_existing_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
    fs::write(&path, "before\n").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
    let opened = |mode| Sink::open(LogTarget::File { path: path.clone(), mode }).unwrap();
    // Without a mode, existing readers keep their access.
    drop(opened(None));
    assert_eq!(mode(&path), 0o644);
    let mut sink = opened(Some(0o640));
    assert_eq!(mode(&path), 0o640);
    fs::rename(&path, dir.path().join("moved")).unwrap();
    sink.write(&[b"after\n".to_vec()]);
    assert_eq!((fs::read(&path).unwrap(), mode(&path) & !0o640), (b"after\n".to_vec(), 0));
}

#[test]
fn slow_writer_loses_the_greedy_callers_lines() {
    let handle = LogHandle(Arc::default());
    let core = handle.core_buffer();
    let line = "x".repeat(1_024);
    let neighbour = || CallerId::from_names(Some("neighbour"), None).unwrap();
    let mut buffers = Vec::new();
    for _ in 0..2 {
        for _ in 0..50 {
            (0..200).for_each(|_| add(&core, "path", &line));
            core.add(neighbour, |out| out.extend(b"neighbour"));
        }
        handle.0.swap(&mut buffers);
        let text = str::from_utf8(&buffers[0]).unwrap();
        assert_eq!(text.lines().filter(|line| *line == "neighbour").count(), 50);
        assert!((3 << 20..BUFFER_BYTES_MAX).contains(&text.len()), "{}", text.len());
    }
}
