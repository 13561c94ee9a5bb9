-- What administrators have done.
CREATE TABLE journal (at BIGINT NOT NULL);
