mod evidence;
mod runner;
mod verdicts;
