mod encryption;
mod erasure;
mod promises;
mod schema;
