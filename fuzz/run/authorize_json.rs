//! libFuzzer's entry to `tollgate_fuzz::authorize_json`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::authorize_json(data));
