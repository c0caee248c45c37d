-- Format 11 has the tables and types of format 10, that of Quark 0.3.0, and further functions. Silos of 0.3.0 go on running.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;
