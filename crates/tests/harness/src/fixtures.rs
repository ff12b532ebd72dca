//! Builds the packages in `fixtures/`, which start a cluster in tests written in other languages. Each
//! package bundles the `ottla` binary.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::install;
use crate::machine::{self, Need};
use crate::process;

const LIMIT: Duration = Duration::from_secs(300);

/// Returns the source directory of a language's fixture.
pub fn sources(language: &str) -> PathBuf {
    process::root().join("fixtures").join(language)
}

/// Returns a Python interpreter with the host's wheel and its test dependencies installed.
pub fn python_with_wheel(program: &Path) -> Result<PathBuf> {
    let found = Need::Python.require()?;
    let list = sources("python").join("requirements.txt");
    let python = install::python_environment("python-fixtures", &found, &list)?;
    let wheel = wheel(program, &format!("linux_{}", std::env::consts::ARCH), &process::scratch("wheel")?)?;
    let mut pip = Command::new(&python);
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-index", "--no-deps"]);
    process::checked(pip.arg("--force-reinstall").arg(wheel), LIMIT)?;
    Ok(python)
}

/// Builds the wheel for the platform tag `tag` in the directory `to`.
pub fn wheel(program: &Path, tag: &str, to: &Path) -> Result<PathBuf> {
    let found = Need::Python.require()?;
    let mut command = Command::new(found);
    command.arg("-B").arg(sources("python").join("wheels.py")).arg(to).arg(program).arg(tag);
    Ok(to.join(process::checked(&mut command, LIMIT)?.trim()))
}

/// Returns a directory with the compiled npm package, the binary and the package's tests.
pub fn npm_directory(program: &Path) -> Result<PathBuf> {
    let from = sources("node");
    let dir = install::npm_packages("node-fixtures", &from.join("package.json"))?;
    for part in ["src", "test", "lib", "bin"] {
        let _ = fs::remove_dir_all(dir.join(part));
        fs::create_dir_all(dir.join(part))?;
    }
    fs::copy(program, dir.join("bin/ottla"))?;
    for part in [".", "src", "test"] {
        for entry in fs::read_dir(from.join(part))?.flatten().filter(|entry| entry.path().is_file()) {
            fs::copy(entry.path(), dir.join(part).join(entry.file_name()))?;
        }
    }
    process::checked(Command::new(dir.join("node_modules/.bin/tsc")).current_dir(&dir), LIMIT)?;
    // Lets the tests import the package by name, as if it were installed.
    let own = dir.join("node_modules/ottla-testing");
    if !own.exists() {
        std::os::unix::fs::symlink(&dir, own)?;
    }
    Ok(dir)
}

/// Packs the npm package into a tarball in the directory `to`.
pub fn npm_package(program: &Path, to: &Path) -> Result<PathBuf> {
    let dir = npm_directory(program)?;
    let npm = machine::on_path("npm").context("npm is not on the path")?;
    let mut command = Command::new(npm);
    command.args(["pack", "--silent", "--ignore-scripts", "--pack-destination"]).arg(to).current_dir(dir);
    Ok(to.join(process::checked(&mut command, LIMIT)?.trim()))
}

/// Runs Maven on the JUnit extension, bundling the binary in the directory `program`. Maven runs offline once
/// the dependencies are downloaded.
pub fn maven(goal: &[&str], program: &Path) -> Result<PathBuf> {
    let mvn = Need::Maven.require()?;
    let jdk = machine::jdk().with_context(|| format!("missing prerequisite: {}", Need::Jdk.how()))?;
    let pom = sources("java").join("pom.xml");
    let built = process::target().join("peers/java-fixtures");
    let (recipe, wanted) = (built.with_extension("fetched"), fs::read_to_string(&pom)?);
    let is_fetched = fs::read_to_string(&recipe).is_ok_and(|fetched| fetched == wanted);
    let mut command = Command::new(mvn);
    command.args(["-q", "-B", "-f"]).arg(&pom).args(is_fetched.then_some("-o")).args(goal);
    command.arg(format!("-Dottla.build={}", built.display()));
    command.arg(format!("-Dottla.program={}", program.display())).env("JAVA_HOME", jdk).env_remove("OTTLA");
    // These runs are short, so tune the JVM for startup time.
    command.env("MAVEN_OPTS", "-XX:+UseSerialGC -XX:TieredStopAtLevel=1");
    process::checked(&mut command, LIMIT)?;
    fs::write(recipe, wanted)?;
    Ok(built)
}

/// Builds the jar of the JUnit extension in the directory `to`.
pub fn jar(program: &Path, to: &Path) -> Result<PathBuf> {
    let built =
        maven(&["package", "-DskipTests"], program.parent().context("the binary has no parent directory")?)?;
    let name = "ottla-testing-0.4.0.jar";
    fs::copy(built.join(name), to.join(name))?;
    Ok(to.join(name))
}
