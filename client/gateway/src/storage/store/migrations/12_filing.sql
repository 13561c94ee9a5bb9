-- The end of the domain's own retention period; 0 without one, and once it has passed.
ALTER TABLE mails ADD COLUMN held_until BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mails_held ON mails (held_until) WHERE held_until > 0;
DROP INDEX mails_with_content;
CREATE INDEX mails_with_content ON mails (expires) WHERE archived = 0 AND held_until = 0;

CREATE INDEX mails_by_domain_stage ON mails (domain, stage, created, id);
CREATE INDEX mails_by_domain_attention ON mails (domain, attention, created, id) WHERE attention = 1;
CREATE INDEX timeline_by_staff ON timeline (detail) WHERE substr(step, 1, 6) = 'staff_';

-- 1 once the reference has its rows in reference_terms.
ALTER TABLE mails ADD COLUMN has_terms BIGINT NOT NULL DEFAULT 0;
CREATE INDEX mails_without_terms ON mails (has_terms, domain, id) WHERE has_terms = 0 AND reference_hash IS NOT NULL;

CREATE TABLE reference_terms (
    mail TEXT NOT NULL,
    term TEXT NOT NULL,
    submitted BIGINT NOT NULL,
    PRIMARY KEY (mail, term)
);
CREATE INDEX reference_terms_by_term ON reference_terms (term, submitted, mail);

CREATE TABLE secrets (
    name TEXT PRIMARY KEY,
    secret {bytes} NOT NULL
);
