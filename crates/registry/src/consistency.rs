//! Keeps the copies of the registry on all nodes consistent.
