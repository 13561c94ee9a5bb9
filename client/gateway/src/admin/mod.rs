//! What the operator's commands do: set up, check, run, back up and export.
//!
//! May use: `frontends`, `delivery`, `services`, `storage`, `config`, `model`, `common`.

pub mod backup;
pub mod check;
pub mod demo;
pub mod export;
pub mod init;
pub mod run;
