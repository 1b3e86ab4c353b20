//! Checks that the generated code matches the `.proto` files. `cargo xtask codegen` writes it.
//!
//! The compiler is pure Rust, so that neither a build nor this test needs `protoc`.

use std::fs;
use std::path::Path;

/// Set by `cargo xtask codegen`: the committed code is replaced instead of compared.
const WRITE: &str = "TOLLGATE_WRITE_GENERATED";

const FILES: [&str; 10] = [
    "tollgate/v1/decisions.proto",
    "tollgate/v1/authorization.proto",
    "tollgate/v1/admin.proto",
    "tollgate/v1/leases.proto",
    "tollgate/peer/v1/peer.proto",
    "tollgate/log/v1/log.proto",
    "tollgate/log/v1/snapshot.proto",
    "tollgate/records/v1/records.proto",
    "tollgate/edge/v1/edge.proto",
    "tollgate/agent/v1/agent.proto",
];

/// Package by package.
const GENERATED: [&str; 6] = [
    "tollgate.v1.rs",
    "tollgate.peer.v1.rs",
    "tollgate.log.v1.rs",
    "tollgate.records.v1.rs",
    "tollgate.edge.v1.rs",
    "tollgate.agent.v1.rs",
];

/// Packages whose `bytes` are shared, not copied: entries of a log.
const SHARED_BYTES: [&str; 1] = [".tollgate.peer.v1"];

/// Large, rare fields, which would enlarge every call, slot and reply.
const BOXED: [&str; 6] = [
    "ChargeOp.thresholds",
    "Part.thresholds",
    "Account.thresholds",
    "Call.command.top_up",
    "Bucket.plain.account",
    "DurableCounter.account",
];

/// Every field of every message that nodes of two versions exchange or read from disk, one per
/// line. Lines are added and never changed: an older node would read something else.
const FIELDS: &str = "tests/fields-between-nodes.txt";

#[test]
fn internode_fields_never_change() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let set = protox::compile(&FILES[3..], [root]).unwrap();
    let mut fields = Vec::new();
    for file in &set.file {
        for message in &file.message_type {
            for field in &message.field {
                let (kind, label) = (field.r#type(), field.label());
                let type_name = field.type_name().rsplit('.').next().unwrap_or_default();
                let (message, number) = (message.name(), field.number());
                let line =
                    format!("{}.{message} {number} {label:?} {kind:?} {type_name}", file.package());
                fields.push(line.trim_end().to_owned());
            }
        }
    }
    let committed = root.join(FIELDS);
    let recorded = fs::read_to_string(&committed).unwrap_or_default();
    let removed: Vec<_> =
        recorded.lines().filter(|line| !fields.iter().any(|own| own == line)).collect();
    assert_eq!(removed, [""; 0], "an older node still writes these");
    if std::env::var_os(WRITE).is_some() {
        fs::write(&committed, fields.join("\n") + "\n").unwrap();
        return;
    }
    let new: Vec<_> =
        fields.iter().filter(|own| !recorded.lines().any(|line| line == *own)).collect();
    assert!(new.is_empty(), "run cargo xtask codegen to add {new:?}");
}

#[test]
fn generated_code_is_up_to_date() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let set = protox::compile(FILES, [root]).unwrap();
    let out = tempfile::tempdir().unwrap();
    let mut config = tonic_prost_build::configure();
    for package in SHARED_BYTES {
        config = config.bytes(package);
    }
    for field in BOXED {
        config = config.boxed(format!(".tollgate.log.v1.{field}"));
    }
    config.btree_map(".").build_transport(false).out_dir(out.path()).compile_fds(set).unwrap();
    for generated in GENERATED {
        let code = fs::read_to_string(out.path().join(generated)).unwrap();
        let committed = root.join("src/generated").join(generated);
        if std::env::var_os(WRITE).is_some() {
            fs::write(&committed, code).unwrap();
            continue;
        }
        let is_same = fs::read_to_string(&committed).unwrap_or_default() == code;
        assert!(is_same, "{} is stale: run cargo xtask codegen", committed.display());
    }
}
