"""`pyraft-fast sql`: answers questions about machines from a snapshot, with SQLite.

No program is needed, because the catalog describes the stored types.

    command     the flags, and the choice of what to do
      shell     reads statements from a terminal or a pipe
      output    prints rows as a table, CSV or JSON
      database  creates the tables in SQLite, and fills each when a statement first names it
      numbers   keeps decimals and large integers exact
      tables    the tables and columns of the machines
      readers   turn stored data into the values that people see, without secrets
"""
