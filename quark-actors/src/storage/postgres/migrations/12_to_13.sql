-- Brings format 12, that of Quark 0.5.0, to format 13. `schema.sql` explains what it adds. Silos of 0.5.0 go on running.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;
