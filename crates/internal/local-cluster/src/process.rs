//! A child process of any program, which can be stopped, killed and paused.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::spawner;

/// A child process that is killed when this value is dropped.
///
/// If the child is `ottla`, it also exits when this program does, even after SIGKILL (see
/// [`OWNER`](crate::OWNER)).
#[derive(Debug)]
pub struct Process {
    child: Child,
    paused: bool,
}

impl Process {
    /// Starts `command`.
    pub fn start(command: Command) -> io::Result<Process> {
        Ok(Process { child: spawner::spawn(command)?, paused: false })
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns whether the process is suspended by [`Process::pause`].
    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns the exit status if the process has exited, without blocking.
    pub fn exit(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Waits for the process to exit. Returns `None` if it is still running after `limit`.
    pub fn wait(&mut self, limit: Duration) -> io::Result<Option<ExitStatus>> {
        let start = Instant::now();
        loop {
            let status = self.exit()?;
            if status.is_some() || start.elapsed() > limit {
                return Ok(status);
            }
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Sends SIGTERM without waiting. A paused process is resumed first, so that it can shut down.
    pub fn terminate(&mut self) -> io::Result<()> {
        self.resume()?;
        self.signal(Signal::TERM).map(drop)
    }

    /// Suspends the process with SIGSTOP and waits until it has stopped. Its connections stay open.
    pub fn pause(&mut self) -> io::Result<()> {
        if let Some(pid) = self.signal(Signal::STOP)? {
            // Threads may keep running for a moment. The parent is notified when all of them have stopped.
            let stopped = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), stopped)?;
            self.paused = true;
        }
        Ok(())
    }

    /// Resumes the process with SIGCONT after [`Process::pause`].
    pub fn resume(&mut self) -> io::Result<()> {
        if self.paused {
            self.signal(Signal::CONT)?;
            self.paused = false;
        }
        Ok(())
    }

    /// Sends `signal` and returns the process id. Returns `None` without sending if the process has exited,
    /// because its id may have been reused.
    fn signal(&mut self, signal: Signal) -> io::Result<Option<Pid>> {
        if self.exit()?.is_some() {
            return Ok(None);
        }
        let pid = i32::try_from(self.id()).ok().and_then(Pid::from_raw);
        if let Some(pid) = pid {
            kill_process(pid, signal)?;
        }
        Ok(pid)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(60);

    fn sleeper() -> Process {
        let mut command = Command::new("sleep");
        command.arg("600");
        Process::start(command).expect("sleep is a program")
    }

    #[test]
    fn paused_process_can_be_terminated() {
        let mut process = sleeper();
        assert!(process.exit().expect("a child").is_none());
        process.pause().expect("the process is paused");
        assert!(process.is_paused());
        process.terminate().expect("SIGTERM is sent");
        let status = process.wait(TEST_TIMEOUT).expect("a child").expect("the operation completes");
        assert!(!status.success() && !process.is_paused());
        // A process that has reused the id must not be signalled.
        process.pause().expect("nothing happens");
        assert!(!process.is_paused());
    }

    #[test]
    fn wait_times_out_and_kill_ends_the_process() {
        let mut process = sleeper();
        assert!(process.wait(Duration::from_millis(5)).expect("a child").is_none());
        process.kill().expect("the process is killed");
        assert!(process.exit().expect("a child").is_some());
    }
}
