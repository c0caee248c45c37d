CREATE INDEX queue_time ON queue (cluster, part, due_ms, type, id, name) WHERE name <> 'aside';
