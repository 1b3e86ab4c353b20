//! libFuzzer's entry to `tollgate_fuzz::access_log`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::access_log(data));
