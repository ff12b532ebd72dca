//! The thread that starts every child process.
//!
//! On Linux, `PR_SET_PDEATHSIG` kills a child when the *thread* that started it exits. All children are
//! therefore started by one thread that lives as long as this program.

use std::io;
use std::process::{Child, Command};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};

/// The environment variable that holds the parent's process id. An `ottla` process that finds it exits when
/// that parent does.
///
/// The child requests the signal itself, because that can only be done from inside the new process.
pub const OWNER: &str = "OTTLA_OWNER";

type Job = (Command, Sender<io::Result<Child>>);

static SPAWNER: OnceLock<Sender<Job>> = OnceLock::new();

/// Starts `command` with [`OWNER`] set, so that an `ottla` child exits with this program.
pub(crate) fn spawn(mut command: Command) -> io::Result<Child> {
    command.env(OWNER, std::process::id().to_string());
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, jobs) = channel::<Job>();
        std::thread::spawn(move || {
            for (mut command, reply) in jobs {
                let _ = reply.send(command.spawn());
            }
        });
        sender
    });
    let (reply, result) = channel();
    let spawner_exited = |_| io::Error::other("the thread that starts processes has exited");
    spawner.send((command, reply)).map_err(|_| spawner_exited(()))?;
    result.recv().map_err(|_| spawner_exited(()))?
}
