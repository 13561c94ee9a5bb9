//! The promises of `fairpostctl` and of its library, each kept by a test.

#[cfg(test)]
mod hostile;
#[cfg(test)]
mod init;
#[cfg(test)]
mod platform;
