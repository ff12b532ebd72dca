//! FNV-1a (64 bits), shared by the generator and the test of its output.

pub(super) fn digest(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

pub(super) fn digest_of_files(directory: &std::path::Path, files: &[&str]) -> std::io::Result<u64> {
    let mut all = Vec::new();
    for file in files {
        all.extend(std::fs::read(directory.join(file))?);
    }
    Ok(digest(&all))
}
