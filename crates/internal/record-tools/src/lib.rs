#![doc = include_str!("../README.md")]

// Imports `options!`, and `print!` and related macros, which do not panic when the output is a closed pipe.
#[macro_use]
extern crate ottla_cli;

pub mod clients;
pub mod console_consumer;
pub mod console_producer;
pub mod console_share;
pub mod dump_log;
pub mod e2e;
pub mod java_format;
pub mod perf;
pub mod record_json;
pub mod verifiable;

use std::io::Write as _;

use ottla_cli::args::argparse::{Namespace, Parser};

pub use ottla_cli::{args, eprintln, files, options, print, println, runtime, stdio};

/// Converts the error of an admin operation.
fn stop(error: &ottla_admin::Error) -> runtime::Stop {
    error.cluster_error().map_or_else(|| runtime::Stop::error(error), |cause| cause.clone().into())
}

/// Parses the command line of a tool that prints its help and succeeds if it gets no arguments.
fn parse_or_help(p: &Parser, args: &[String], out: &mut runtime::Out) -> Result<Namespace, runtime::Stop> {
    if args.is_empty() {
        write!(out, "{}", p.help())?;
        return Err(runtime::Stop::quiet(0));
    }
    p.parse(args, out)
}
