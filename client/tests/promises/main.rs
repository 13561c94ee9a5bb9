//! The promises of the library and of the command `fairpost`, each kept by a test: against nodes within this process
//! that do what [`support`] has them do, and with files as people have them.
//!
//! One program for all, which is linked once. A test that looks at its process as a whole has [`own_process`].

#[cfg(test)]
mod cancel;
#[cfg(test)]
mod certificate;
#[cfg(test)]
mod command;
#[cfg(test)]
mod departed;
#[cfg(test)]
mod evidence;
#[cfg(test)]
mod guide;
#[cfg(test)]
mod header;
#[cfg(test)]
mod hostile;
#[cfg(test)]
mod huge_mail;
#[cfg(test)]
mod identity;
#[cfg(test)]
mod long_draft;
#[cfg(test)]
mod long_mail;
#[cfg(test)]
mod many_mails;
#[cfg(test)]
mod nodes;
#[cfg(test)]
mod old_trust;
#[cfg(test)]
mod own_process;
#[cfg(test)]
mod patience;
#[cfg(test)]
mod posting;
#[cfg(test)]
mod reasons;
#[cfg(test)]
mod released;
#[cfg(test)]
mod saved;
#[cfg(test)]
mod seal_clock;
#[cfg(test)]
mod seal_command;
#[cfg(test)]
mod sealing;
#[cfg(test)]
mod shares;
#[cfg(test)]
mod support;
#[cfg(test)]
mod watching;
