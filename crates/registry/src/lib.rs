#![doc = include_str!("../README.md")]

pub mod consistency;
mod registry;

pub use registry::{
    Access, Authorizer, Decision, MAX_BODY_BYTES, Operation, Record, Registry, Request, Response,
};
