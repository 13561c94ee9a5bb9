# For the pages in docs/developing.

# Ends what the examples have started in the background, as `kill $!` does, and waits until the directory is free.
stop_development_servers() {
    pkill -f '^fairpost(-gateway)? (dev|demo) '
    for lock in */fairpost-*.lock; do flock "$lock" true; done
}
