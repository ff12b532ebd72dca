//! The server's log: levels at run time and at startup, JSON lines, rotation, stalled destinations, the request
//! logs, and the absence of secrets.

mod destinations;
mod levels;
mod node;
mod secrets;

use crate::machine::Need;
use crate::server::System;
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven];

pub fn run(tally: &mut Tally, _: System) {
    for whose in [System::Ottla, System::Apache] {
        let name = format!("{}'s kafka-configs describes, alters and deletes levels", whose.name());
        tally.check(&name, || levels::with_tool(whose));
    }
    tally.check("validate_only, an invalid change and a denied one change no level", levels::unchanged);
    tally.check("levels from KAFKA_LOG4J_* apply, and a bad value stops the start", levels::from_environment);
    tally.check("levels from log4j2.properties follow the file", levels::from_file);
    tally.check("the authorizer's audit log is turned on and off at run time", levels::audit);
    tally.check("the request log needs its own level, and has one JSON object a request", levels::requests);
    tally.check("JSON lines go to standard output only", destinations::json);
    tally.check("server.log and kafkaServer.out are rotated by size", destinations::rotation);
    tally.check("an unread standard output blocks neither requests nor the exit", destinations::unread);
    tally.check("a stalled log file drops lines, reports them and recovers", destinations::stalled_file);
    tally.check("with every logger at TRACE, no secret and no record is logged", secrets::never_logged);
}
