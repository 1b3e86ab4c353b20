//! libFuzzer's entry to `tollgate_fuzz::authz_view`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::authz_view(data));
