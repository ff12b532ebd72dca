//! Catches directory names that were not meant, before they are created.

use std::path::Path;

use ottla_config::unmeant_directory;

/// The name of a directory to be created looks like a mistake, such as an unexpanded `~` or variable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryNameError {
    /// The name as it was given.
    pub dir: String,
    /// The reason why the name looks wrong.
    pub reason: String,
}

impl std::fmt::Display for DirectoryNameError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let DirectoryNameError { dir, reason } = self;
        write!(
            f,
            "refusing to create the directory '{dir}': {reason}; nothing was written\n    \
             next: correct the path or, if this name is intended, run: mkdir -p '{}'",
            dir.replace('\'', r"'\''")
        )
    }
}

impl std::error::Error for DirectoryNameError {}

/// Checks that the name of a directory to be created is plausible. An existing path always passes.
///
/// # Errors
///
/// Fails if the name looks like a mistake, for example if it has quotes, a variable or a URL scheme.
pub fn check_directory_name(dir: &str) -> Result<(), DirectoryNameError> {
    match unmeant_directory(dir).filter(|_| !Path::new(dir).exists()) {
        None => Ok(()),
        Some(reason) => Err(DirectoryNameError { dir: dir.to_owned(), reason }),
    }
}

#[cfg(test)]
mod tests {
    use super::check_directory_name;

    #[test]
    fn suspicious_directory_name_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        let quoted = format!("{}/\"data\"", temp.path().display());
        assert_eq!(check_directory_name(&quoted[..quoted.len() - 1]), Ok(()), "quotes within");
        let message = check_directory_name(&quoted).unwrap_err().to_string();
        assert!(message.contains("quotes") && message.contains("mkdir -p"), "{message}");
        std::fs::create_dir(&quoted).unwrap();
        assert_eq!(check_directory_name(&quoted), Ok(()), "it is there");
    }
}
