//! The package's one test program. It compiles only the modules that have tests, so that an
//! ordinary test run does not build the drivers.

#[expect(dead_code, reason = "the drivers use the rest")]
mod authz {
    mod allocations_tests;
    mod cases;
    mod in_process;
}
#[expect(dead_code, reason = "the drivers use the rest")]
mod cluster {
    mod cases;
    mod figures;
    mod status;
}
#[expect(dead_code, reason = "the drivers use the rest")]
mod floor;
#[expect(dead_code, reason = "the drivers use the rest")]
mod load;
mod neighbours {
    mod reading;
}
#[expect(dead_code, reason = "the drivers use the rest")]
mod rls {
    mod allocations_tests;
    mod balance;
    mod cases;
    mod in_process;
}

use std::process::Command;
use std::{env, fs};

#[test]
fn every_module_with_tests_is_listed() {
    let listed = Command::new(env::current_exe().unwrap()).arg("--list").output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    let top = fs::read_dir(env!("CARGO_MANIFEST_DIR")).unwrap().flatten();
    let mut dirs: Vec<_> =
        top.map(|it| (it.file_name().display().to_string(), it.path())).collect();
    while let Some((name, dir)) = dirs.pop() {
        for file in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = format!("{name}::{}", file.file_name().display());
            if file.path().is_dir() {
                dirs.push((path, file.path()));
                continue;
            }
            let module = path.replace("mod.rs", "tests::").replace(".rs", "::");
            let has_tests = fs::read_to_string(file.path()).unwrap().contains("test]");
            assert!(!has_tests || listed.contains(&module), "add {path} to tests.rs");
        }
    }
}
