//! Installs Python, npm and conda-forge packages under `target/peers`, once for each list of requirements.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::{machine, process};

const TIMEOUT: Duration = Duration::from_secs(600);

/// Takes an exclusive lock for the directory `dir`, because test stages run side by side. Dropping the file releases it.
pub fn lock(dir: &Path) -> Result<File> {
    fs::create_dir_all(dir.parent().context("the root directory cannot be locked")?)?;
    let file = File::create(format!("{}.lock", dir.display()))?;
    file.lock().with_context(|| format!("failed to lock {}", dir.display()))?;
    Ok(file)
}

/// Empties `dir` and calls `fill`, unless the directory was already filled from the same `recipe`.
pub fn once(dir: &Path, recipe: &str, fill: impl FnOnce() -> Result<()>) -> Result<()> {
    let _lock = lock(dir)?;
    let stamp = dir.join(".recipe");
    if fs::read_to_string(&stamp).is_ok_and(|stored| stored == recipe) {
        return Ok(());
    }
    process::empty_dir(dir)?;
    fill()?;
    Ok(fs::write(stamp, recipe)?)
}

/// Creates a virtual environment with the packages of a requirements file, and returns its interpreter.
pub fn python_environment(name: &str, python: &Path, requirements: &Path) -> Result<PathBuf> {
    let recipe = format!("{}\n{}", python.display(), fs::read_to_string(requirements)?);
    let dir = process::target().join("peers").join(name);
    let interpreter = dir.join("bin/python");
    once(&dir, &recipe, || {
        eprintln!("installing {} with pip", requirements.display());
        process::checked(Command::new(python).args(["-m", "venv"]).arg(&dir), TIMEOUT)?;
        let mut pip = Command::new(&interpreter);
        pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r"]).arg(requirements);
        process::checked(&mut pip, TIMEOUT).map(drop)
    })?;
    Ok(interpreter)
}

/// Installs a conda-forge package, given as `NAME=VERSION`, and returns the path of its `program`.
pub fn conda_program(program: &str, package: &str) -> Result<PathBuf> {
    let dir = process::target().join("peers").join(program);
    once(&dir, package, || {
        eprintln!("installing {package} with micromamba");
        let need = machine::Need::Micromamba;
        let mut micromamba =
            Command::new(need.find().with_context(|| format!("{}{}", machine::MISSING, need.how()))?);
        micromamba.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        process::checked(micromamba.arg(dir.join("conda")).arg(package), TIMEOUT).map(drop)
    })?;
    Ok(dir.join("conda/bin").join(program))
}

/// Returns a directory with the dependencies of a `package.json`.
pub fn npm_packages(name: &str, manifest: &Path) -> Result<PathBuf> {
    let text = fs::read_to_string(manifest).with_context(|| manifest.display().to_string())?;
    let dir = process::target().join("peers").join(name);
    once(&dir, &text, || {
        eprintln!("installing {} with npm", manifest.display());
        fs::write(dir.join("package.json"), &text)?;
        let mut npm = Command::new(machine::on_path("npm").context("npm is not on the path")?);
        npm.args(["install", "--no-audit", "--no-fund", "--no-package-lock"]).current_dir(&dir);
        process::checked(&mut npm, TIMEOUT).map(drop)
    })?;
    Ok(dir)
}
