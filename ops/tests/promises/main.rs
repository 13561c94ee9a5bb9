//! Integration tests of `fairpostctl` and its library.

#[cfg(test)]
mod hostile;
#[cfg(test)]
mod init;
#[cfg(test)]
mod platform;
