"""`pyraft-fast sql`: answers questions about machines from a snapshot, with DuckDB.

No program is needed, because the catalog describes the stored types.

    command     the flags, and the choice of what to do
      shell     reads statements from a terminal or a pipe
      export    writes a DuckDB file or Parquet files
      output    prints rows as a table, CSV or JSON
      database  creates each table in DuckDB when a statement first names it, and runs statements
      rounding  refuses a query in which DuckDB would round a number unasked
      columns   chooses a column's type, and spells its values as DuckDB reads them
      tables    the tables and columns of the machines
      readers   turn stored data into the values that people see, without secrets
"""
