-- Prints Quark's views and public functions, one fact per line. A column has its position, because programs may select `*`.
SELECT format('%s.%s: column %s is %s %s', table_schema, table_name, ordinal_position, column_name, data_type)
FROM information_schema.columns JOIN information_schema.views USING (table_schema, table_name)
WHERE table_schema = 'quark'
ORDER BY table_name, ordinal_position;

-- The name of an internal function ends with the number of its format. Arguments may be added, if they have a default.
SELECT format('quark.%s(%s)', proname, fact)
FROM pg_proc, LATERAL (
    SELECT 0, format('needs %s, returns %s', pronargs - pronargdefaults, pg_get_function_result(oid))
    UNION ALL
    SELECT place, concat(place, ': ', proargnames[place], ' ', proargtypes[place - 1]::regtype, ' = ' || pg_get_function_arg_default(oid, place))
    FROM generate_series(1, pronargs) AS place
) AS facts (place, fact)
WHERE pronamespace = 'quark'::regnamespace AND proname !~ '_\d+$'
ORDER BY proname, place;
