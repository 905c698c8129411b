CREATE TABLE IF NOT EXISTS states (
    id     text PRIMARY KEY,
    status text NOT NULL,
    output jsonb
);

-- For each locked resource: the highest fencing token under which a transaction wrote.
CREATE TABLE IF NOT EXISTS fences (
    resource text PRIMARY KEY,
    fence    bigint NOT NULL,
    owner    text NOT NULL
);
