//! The fuzz target `avro`: see the function of that name.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| ottla_fuzz::avro(input));
