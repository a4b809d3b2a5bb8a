-- name: Count :one
SELECT COALESCE(MAX(count), 0)::BIGINT FROM counters WHERE key = $1;

-- name: SetCount :exec
INSERT INTO counters (key, count) VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET count = $2;
