//! The options of a JVM, from its variables, its command line and the files that those name.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use super::{SystemProperties, VARIABLES, words};

/// The largest file of options that is read.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// The options of a JVM in the order in which it applies them, with those in `@FILE` and `-XX:VMOptionsFile=FILE`.
///
/// They may have passwords, so `Debug` shows none.
#[derive(Default)]
pub struct JvmOptions {
    options: Vec<String>,
    unreadable: Vec<(PathBuf, io::Error)>,
}

impl fmt::Debug for JvmOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JvmOptions").finish_non_exhaustive()
    }
}

impl JvmOptions {
    /// Reads the options of a JVM that Kafka's scripts would start in `dir` with the variables that `variable` returns.
    #[must_use]
    pub fn of_scripts(variable: &dyn Fn(&str) -> Option<String>, dir: &Path) -> JvmOptions {
        let mut all = JvmOptions::default();
        VARIABLES.into_iter().for_each(|name| all.add_variable(name, variable, dir));
        all
    }

    /// Reads the options of a JVM that runs in `dir`. `arguments` are those before its main class.
    #[must_use]
    pub fn of_process(
        arguments: &[String],
        variable: &dyn Fn(&str) -> Option<String>,
        dir: &Path,
    ) -> JvmOptions {
        let mut all = JvmOptions::default();
        all.add_variable("JAVA_TOOL_OPTIONS", variable, dir);
        all.add_variable("JDK_JAVA_OPTIONS", variable, dir);
        arguments.iter().for_each(|argument| all.add_argument(argument, dir));
        all.add_variable("_JAVA_OPTIONS", variable, dir);
        all
    }

    /// Iterates over the options.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.options.iter().map(String::as_str)
    }

    /// Iterates over the files of options that could not be read.
    pub fn unreadable(&self) -> impl Iterator<Item = (&Path, &io::Error)> {
        self.unreadable.iter().map(|(path, error)| (path.as_path(), error))
    }

    /// Returns the properties that the options set. The last definition of a name wins.
    #[must_use]
    pub fn properties(&self) -> SystemProperties {
        let definitions = self.iter().filter_map(|option| option.strip_prefix("-D"));
        let pairs = definitions.map(|definition| definition.split_once('=').unwrap_or((definition, "")));
        SystemProperties(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    fn add_variable(&mut self, name: &str, variable: &dyn Fn(&str) -> Option<String>, dir: &Path) {
        // The JVM honours quotes in its own variables. Kafka's scripts split the others at white space only.
        for word in words(&variable(name).unwrap_or_default(), name.contains("JAVA")) {
            match name {
                // These two bypass the `java` launcher, which is what expands `@FILE`.
                "JAVA_TOOL_OPTIONS" | "_JAVA_OPTIONS" => self.add_option(word, dir),
                _ => self.add_argument(&word, dir),
            }
        }
    }

    fn add_argument(&mut self, argument: &str, dir: &Path) {
        match argument.strip_prefix('@').filter(|file| !file.is_empty() && !file.starts_with('@')) {
            Some(file) => {
                let text = self.read(dir.join(file));
                file_arguments(&text).into_iter().for_each(|option| self.add_option(option, dir));
            }
            None => self.add_option(argument.to_owned(), dir),
        }
    }

    fn add_option(&mut self, option: String, dir: &Path) {
        match option.strip_prefix("-XX:VMOptionsFile=") {
            Some(file) => {
                let text = self.read(dir.join(file));
                self.options.extend(words(&text, true));
            }
            None => self.options.push(option),
        }
    }

    /// Returns the text of a file, or records that it cannot be read.
    fn read(&mut self, path: PathBuf) -> String {
        let read = || {
            // Opening a pipe would block.
            let metadata = path.metadata()?;
            if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
                return Err(io::Error::other("it is not a regular file of at most 4 MiB"));
            }
            let mut bytes = Vec::new();
            File::open(&path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        };
        read().unwrap_or_else(|error| {
            self.unreadable.push((path, error));
            String::new()
        })
    }
}

/// Splits an `@FILE` as the `java` launcher does. Escapes and continued lines exist only within quotes.
fn file_arguments(text: &str) -> Vec<String> {
    let (mut all, mut word, mut quote) = (Vec::new(), String::new(), None);
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match (quote, c) {
            (_, '\n' | '\r') | (None, ' ' | '\t' | '\x0c') => {
                all.push(std::mem::take(&mut word));
                quote = None;
            }
            (None, '#') => {
                word.clear();
                while rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            }
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), _) if c == open => quote = None,
            (Some(_), '\\') => match rest.next() {
                Some('\n' | '\r') => while rest.next_if(char::is_ascii_whitespace).is_some() {},
                Some('n') => word.push('\n'),
                Some('r') => word.push('\r'),
                Some('t') => word.push('\t'),
                Some('f') => word.push('\x0c'),
                other => word.extend(other),
            },
            _ => word.push(c),
        }
    }
    all.push(word);
    all.retain(|word| !word.is_empty());
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_file_is_split_as_by_the_launcher() {
        let text = "# -Dno=1\n-Da=1 \"-Db=x y\" -Dc=\"q\\tr\\\\s\"t -Dd=a\\b #-Dno=2\n\
                    -De=\"one \\\n    two\" -Df='it\"s' -Dg=a#b\n-Dh=\"open\n-Di=\"a#b\"\n";
        assert_eq!(
            file_arguments(text),
            [
                "-Da=1",
                "-Db=x y",
                "-Dc=q\tr\\st",
                "-Dd=a\\b",
                "-De=one two",
                "-Df=it\"s",
                "-Dh=open",
                "-Di=a#b"
            ]
        );
    }

    #[test]
    fn a_process_has_the_options_of_its_variables_arguments_and_files() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("jdk"), "-Db=jdk -Dc=jdk").unwrap();
        std::fs::write(dir.path().join("line"), "-Dc=line -XX:VMOptionsFile=vm").unwrap();
        std::fs::write(dir.path().join("vm"), "-Dd='v m' -De=vm").unwrap();
        let variable = |name: &str| match name {
            "JAVA_TOOL_OPTIONS" => Some("-Da=tool -Db=tool".to_owned()),
            "JDK_JAVA_OPTIONS" => Some("@jdk".to_owned()),
            "KAFKA_OPTS" => Some("@line -Df=script".to_owned()),
            "_JAVA_OPTIONS" => Some("-De=last @jdk".to_owned()),
            _ => None,
        };
        let values = |options: &JvmOptions| {
            let properties = options.properties();
            ["a", "b", "c", "d", "e", "f"].map(|name| properties.get(name).unwrap_or("-")).join(",")
        };
        let process = JvmOptions::of_process(&["@line", "@gone"].map(String::from), &variable, dir.path());
        assert_eq!(values(&process), "tool,jdk,line,v m,last,-");
        assert_eq!(process.unreadable().map(|(path, _)| path).collect::<Vec<_>>(), [dir.path().join("gone")]);
        assert_eq!(values(&JvmOptions::of_scripts(&variable, dir.path())), "tool,jdk,line,v m,last,script");
    }
}
