mod answers;
mod evidence;
mod lost_files;
mod openings;
mod outages;
mod runner;
mod verdicts;
