//! libFuzzer's entry to `tollgate_fuzz::check_view`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::check_view(data));
