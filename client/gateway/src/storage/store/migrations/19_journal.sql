-- What administrators and the support desk have done. `related` is a JSON list. `logged` is 1 once a log has the entry.
CREATE TABLE journal (
    id TEXT PRIMARY KEY,
    happened BIGINT NOT NULL,
    login TEXT NOT NULL,
    machine TEXT NOT NULL,
    command TEXT NOT NULL,
    options TEXT NOT NULL,
    target TEXT NOT NULL,
    related TEXT NOT NULL,
    logged BIGINT NOT NULL
);
CREATE INDEX journal_by_time ON journal (happened);
CREATE INDEX journal_unlogged ON journal (happened) WHERE logged = 0;
