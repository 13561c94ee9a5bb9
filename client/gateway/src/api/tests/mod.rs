//! Tests of the API as a program uses it. Each answer is compared with the description.

mod described;
mod evidence;
mod example;
mod features;
mod hand_in;
mod listed;
mod once;
mod postgresql;
mod site;
mod told;

use site::{Answer, Site};
