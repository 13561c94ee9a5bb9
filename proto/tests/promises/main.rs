//! Integration tests of the formats, the rules for evidence, and the proof verifier.
//!
//! All tests share the cluster and the users of [`fairpost_fixtures::vectors`]. `vectors` generates the format vectors
//! under `proto/vectors`, checks that the committed files match, and checks that each vector is accepted or rejected as
//! it specifies. The other modules test the rules by breaking one thing at a time.

#[cfg(test)]
mod certificate;
#[cfg(test)]
mod evidence;
#[cfg(test)]
mod evidence_log;
#[cfg(test)]
mod fuzzing;
#[cfg(test)]
mod item;
#[cfg(test)]
mod judge;
#[cfg(test)]
mod logbook;
#[cfg(test)]
mod request;
#[cfg(test)]
mod trust;
#[cfg(test)]
mod vectors;
