-- Formats 12 and 13 add columns to `quark.job`. A read that waits for that change inside of a function would then get wider rows than its
-- statement expects, and fail. So these functions first learn to report that as the end of the connection, after which every release
-- reads again. The update itself restores them.
DECLARE
    reader record;
    handler text := E';\nEXCEPTION WHEN datatype_mismatch THEN RAISE admin_shutdown USING MESSAGE = ''the schema quark was updated'';\nEND ';
BEGIN
    FOR reader IN
        SELECT f.oid, f.prosrc FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace JOIN pg_proc f ON f.prorettype = t.reltype
        WHERE s.nspname = 'quark' AND t.relname = 'job' AND f.pronamespace = s.oid AND f.proname ~ '_1[012]$'
            AND f.prolang = (SELECT oid FROM pg_language WHERE lanname = 'plpgsql')
            AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = t.oid AND attname = 'expires')
            AND pg_has_role(f.proowner, 'USAGE') AND has_schema_privilege(s.oid, 'CREATE') AND strpos(f.prosrc, handler) = 0
    LOOP
        EXECUTE replace(pg_get_functiondef(reader.oid), reader.prosrc, 'BEGIN ' || reader.prosrc || handler);
    END LOOP;
END;
