-- Prints the columns of Quark's views, one fact per line. A column has its position, because programs may select `*`.
SELECT format('%s.%s: column %s is %s %s', table_schema, table_name, ordinal_position, column_name, data_type)
FROM information_schema.columns JOIN information_schema.views USING (table_schema, table_name)
WHERE table_schema = 'quark'
ORDER BY table_name, ordinal_position;
