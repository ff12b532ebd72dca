//! The fuzz target `backup`: see the function of that name.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| ottla_fuzz::backup(input));
