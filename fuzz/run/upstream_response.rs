//! libFuzzer's entry to `tollgate_fuzz::upstream_response`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::upstream_response(data));
