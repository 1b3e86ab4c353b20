//! libFuzzer's entry to `tollgate_fuzz::test_file`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::test_file(data));
