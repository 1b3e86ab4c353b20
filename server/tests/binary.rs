//! Starts the built binary. Because this target exists, `cargo test --workspace` builds that binary,
//! which the process suites need.

use std::process::Command;

#[test]
fn binary_has_the_package_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_tollgate")).arg("--version").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(printed.split_whitespace().nth(1), Some(env!("CARGO_PKG_VERSION")), "{printed}");
}
