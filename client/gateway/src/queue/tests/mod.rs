mod runner;
mod verdicts;
