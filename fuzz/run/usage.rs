//! libFuzzer's entry to `tollgate_fuzz::usage`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| tollgate_fuzz::usage(data));
