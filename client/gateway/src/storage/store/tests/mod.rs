mod confirmations;
mod encryption;
mod erasure;
mod evidence;
mod promises;
mod schema;
mod sessions;
mod upgrade;
