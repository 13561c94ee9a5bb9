//! One file per subcommand, with its arguments, help and handler. Declare a new one here, and add it to a group in
//! `main.rs`.

pub(crate) mod alarm;
pub(crate) mod audit;
pub(crate) mod auditor;
pub(crate) mod authority;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod blame;
pub(crate) mod ca;
pub(crate) mod cert;
pub(crate) mod change;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod debug;
pub(crate) mod doctor;
pub(crate) mod evidence;
pub(crate) mod exchange;
pub(crate) mod health;
pub(crate) mod init;
pub(crate) mod key;
pub(crate) mod man;
pub(crate) mod member;
pub(crate) mod node;
pub(crate) mod operator;
pub(crate) mod proposal;
pub(crate) mod refusals;
pub(crate) mod share;
pub(crate) mod status;
pub(crate) mod storage;
pub(crate) mod upgrade;
