//! The command that starts a local node, for hints in error messages: `systemctl` for the Debian package,
//! otherwise Kafka's start script.

use std::path::Path;

/// The configuration directory of the systemd units `ottla` and `ottla@NAME`.
const OF_UNITS: &str = "/etc/ottla";

/// The command that starts the node of a configuration file.
pub fn start_of(config: &Path) -> String {
    command(config, has_systemd())
}

/// Returns the command that starts a node with the installation's default configuration.
pub fn start_of_stock() -> String {
    let packaged = Path::new(OF_UNITS).join("server.properties");
    match has_systemd() && packaged.exists() {
        true => start_of(&packaged),
        false => command(Path::new("config/server.properties"), false),
    }
}

/// Whether systemd runs this machine, as `sd_booted` finds out.
fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

fn command(config: &Path, has_systemd: bool) -> String {
    let file = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
    let is_of_unit = has_systemd
        && file.parent() == Some(Path::new(OF_UNITS))
        && file.extension().is_some_and(|end| end == "properties");
    match file.file_stem().and_then(|name| name.to_str()).filter(|_| is_of_unit) {
        Some("server") => "systemctl enable --now ottla".to_owned(),
        Some(name) => format!("systemctl enable --now ottla@{name}"),
        None => format!("bin/kafka-server-start.sh {}", config.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_of_a_unit_is_started_by_systemd() {
        let of = |file: &str, has_systemd| command(Path::new(file), has_systemd);
        assert_eq!(of("/etc/ottla/server.properties", true), "systemctl enable --now ottla");
        assert_eq!(of("/etc/ottla/two.properties", true), "systemctl enable --now ottla@two");
        for file in ["/etc/ottla/server.properties", "config/server.properties"] {
            assert_eq!(of(file, false), format!("bin/kafka-server-start.sh {file}"));
        }
        assert_eq!(
            of("config/server.properties", true),
            "bin/kafka-server-start.sh config/server.properties"
        );
    }
}
