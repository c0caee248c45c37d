-- Prints the views and functions that the manual shows, one fact per line. A column has its position, because programs may select `*`.
SELECT format('quark.%s.%s: column %s is %s', table_name, column_name, ordinal_position, data_type)
FROM information_schema.columns
WHERE table_schema = 'quark' AND table_name IN ('jobs', 'states', 'steps')
ORDER BY table_name, ordinal_position;

-- Arguments may be added, if they have a default.
SELECT format('quark.%s%s', proname, fact)
FROM pg_proc, LATERAL (
    SELECT 0, format(': needs %s, returns %s', pronargs - pronargdefaults, pg_get_function_result(oid))
    UNION ALL
    SELECT place, concat('(', proargnames[place], '): ', proargtypes[place - 1]::regtype, ' = ' || pg_get_function_arg_default(oid, place), ' at ', place)
    FROM generate_series(1, pronargs) AS place
) AS facts (place, fact)
WHERE pronamespace = 'quark'::regnamespace
  AND proname IN ('enqueue', 'signal', 'signal_task', 'start', 'start_job', 'start_task', 'start_task_with', 'state_index')
ORDER BY proname, place;
