"""`pyraft-fast sql`: answers questions about machines from a snapshot, with SQLite.

No program is needed, because the catalog describes the stored types.

    command     the flags, and the choice of what to do
      shell     reads statements from a terminal or a pipe
      output    prints rows as a table, CSV or JSON
      database  creates the tables in SQLite, and fills each when a statement first names it
      cells     the values as SQLite stores them
      exactness refuses a statement that could round a number, and mends its comparisons
      terms     splits a statement, and adds to it
      nested    knows where JSON has exact numbers
      numbers   exact functions, and the choice between floats and text
      tables    the tables and columns of the machines
      readers   turn stored data into the values that people see, without secrets
"""
