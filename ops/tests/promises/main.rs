//! Integration tests of `fairpostctl` and its library.

#[cfg(test)]
mod fuzzing;
#[cfg(test)]
mod init;
#[cfg(test)]
mod platform;
