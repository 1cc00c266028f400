"""Judges whether a class may take over the stored state, and says what becomes of each path.

transition           the facts about the class and the state, on which all verdicts rest
plan                 collects the verdicts of the modules below

field_verdicts       fields that are taken over as they are
migration_verdicts   converters, `drops` and `migrate`
history_verdicts     migrations that would run twice, or never
rename_verdicts      data that vanish while a new field or machine appears
index_verdicts       unique indexes
call_verdicts        callers of the old class, and its waiting timers
"""
