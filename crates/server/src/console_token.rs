//! The token that permits changes through the console of a node without authentication. Only the node's own user can read it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use ottla_base::uuid_text;

const FILE: &str = "console.token";

/// Returns the token in the metadata log directory `dir`, if there is one that no other user can have read.
fn read(dir: &Path) -> Option<String> {
    let file = File::open(dir.join(FILE)).ok()?;
    let metadata = file.metadata().ok()?;
    let is_private = metadata.mode() & 0o077 == 0 && metadata.uid() == rustix::process::geteuid().as_raw();
    let token = io::read_to_string(file).ok()?.trim_end().to_owned();
    (is_private && uuid_text::decode(&token).is_ok()).then_some(token)
}

/// Returns the token in `dir`. It stays the same across restarts, so that an open console keeps working.
pub(crate) fn read_or_create(dir: &Path) -> io::Result<String> {
    if let Some(token) = read(dir) {
        return Ok(token);
    }
    let (path, token) = (dir.join(FILE), uuid_text::encode(&uuid_text::random()));
    // If this fails for another reason than a missing file, so does the next step.
    let _ = fs::remove_file(&path);
    writeln!(File::options().write(true).create_new(true).mode(0o600).open(path)?, "{token}")?;
    Ok(token)
}

/// Returns the address of the console on this machine's `port`, with the token in `dir` if there is one.
pub(crate) fn link(port: u16, dir: &Path) -> String {
    let fragment = read(dir).map(|token| format!("#token={token}")).unwrap_or_default();
    format!("http://localhost:{port}/{fragment}")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_token_is_kept_unless_others_could_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let first = read_or_create(dir.path()).unwrap();
        assert_eq!(read_or_create(dir.path()).unwrap(), first);
        assert_eq!(link(1, dir.path()), format!("http://localhost:1/#token={first}"));
        fs::set_permissions(dir.path().join(FILE), fs::Permissions::from_mode(0o644)).unwrap();
        let second = read_or_create(dir.path()).unwrap();
        assert_ne!(second, first);
        assert_eq!(read(dir.path()), Some(second));
    }
}
