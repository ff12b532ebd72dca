//! An empty library. Cargo ignores a dependency on a package without one, and the example `cluster` depends on this
//! package to share its build.
