mod evidence;
mod runner;
pub(crate) mod verdicts;
