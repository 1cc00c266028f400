# The outcomes of commands that run a program's code or a script.
# Included by _keyspace.pyx. Uses its parts digest, moments, texts.
#
# We trust built-in commands to be deterministic, and by default digest only a sample of them. A
# user's code may read a clock or the environment. So such commands are *checked*: every run gets a
# digest, its *outcome*, which is compared between nodes, and again when the log is replayed.
#
# Each kind of command is digested where that is cheap and complete:
#
#   a machine's write    the items that it commits, which it has collected anyway
#   a script             the words of the writes that it calls; those do the same on every node
#   a plain handler      the keys that it has changed, as they are when it returns
#
# Whether the command failed counts too. Its reply and the text of its error do not.
#
# In this file, `word` alone usually means a digest of 64 bits, and `log` is a list of digests, not
# the Raft log. A digest at the depth WHOLE leaves nothing out; one at depth 0 samples large values.
#
# For each command, `OutcomeHandler.call` opens the outcome. The running code adds to it, and
# `finish` folds it into the entry's totals. After the entry, `_server.digests` calls `take`.

include "_keyspace_depth.pxi"

cdef enum:  # what a checked command runs
    RUNS_MACHINE = 1
    RUNS_HANDLER = 2
    RUNS_BUILT_IN = 3  # one of our commands, such as EVAL with its script

MACHINE = RUNS_MACHINE
HANDLER = RUNS_HANDLER
BUILT_IN = RUNS_BUILT_IN


@cython.final
cdef class Outcome:
    """The digests of the checked commands in the log entry that is being applied.

    `machines` covers the commands of machines, and `keys` all others. Each is 0 if there were none.
    """

    cdef public bint is_on  # the agreement level has outcomes
    # Alternating names and digests. Consecutive commands of one name share a digest, and the last
    # digest is still in `last_word`. The list is never replaced.
    cdef readonly list log
    cdef str last_name
    cdef u64 last_word
    cdef readonly u64 machines
    cdef readonly u64 keys
    cdef readonly bint has_handlers  # a plain handler has run in this entry
    cdef public str subject  # the script that a built-in command runs; `log` has it under this name
    cdef bint is_open  # a checked command is running
    cdef u64 word  # its digest so far

    def __cinit__(self):
        self.log = []

    def add(self, value, /):
        """Make a value part of the running command's outcome, if that command is checked."""
        if self.is_open:
            self.word = mixed(self.word, digest_value(value, WHOLE))

    def add_words(self, list words not None, /):
        """Like `add`, for a command. Its words count by their bytes, so none has to be decoded."""
        cdef u64 state = mixed(IS_LIST, len(words))
        cdef u64 part
        if self.is_open:
            for word in words:
                part = (
                    digest_value(word, WHOLE) if is_ascii(word)
                    else stored_digest(word, True, WHOLE)
                )
                state = mixed(state, part)
            self.word = mixed(self.word, state)

    def add_items(self, str store_name, dict changes, dict deadlines, /):
        """Like `add`, for the changes to one part of a machine's state."""
        cdef u64 due
        if self.is_open:
            due = digest_dict(deadlines, IS_DICT, WHOLE) if deadlines else 0
            self.word += mixed(
                digest_value(store_name, 0), digest_dict(changes, IS_DICT, WHOLE) + due
            )

    def add_failure(self, str name, u64 position, /):
        """Record that a built-in command has ended in an unexpected exception."""
        if self.is_on:
            self.finish(name, RUNS_BUILT_IN, mixed(digest_value(name, 0), position))

    def add_check(self, str name, u64 digest, /):
        """Record the digest of a whole value, which stands for the handlers that changed it."""
        self.finish(name, RUNS_HANDLER, digest)

    cdef int finish(self, str name, int kind, u64 word) except -1:
        """Add one command's digest, `word`, to the entry's totals and to `log`."""
        # Setting the lowest bit keeps a total from being 0, which means "no such commands".
        if kind == RUNS_MACHINE:
            self.machines = mixed(self.machines, word) | 1
        else:
            self.keys = mixed(self.keys, word) | 1
            self.has_handlers |= kind == RUNS_HANDLER

        if name is not self.last_name and name != self.last_name:
            if self.log:
                self.log.append(self.last_word)
            self.log.append(name)
            self.last_name, self.last_word = name, 0
        self.last_word = mixed(self.last_word, word)
        return 0

    def take(self, /):
        """End the entry. Returns its digest, which is 0 without checked commands, and its log."""
        cdef u64 total = mixed(self.machines, self.keys) | 1 if self.log else 0
        log = [*self.log, self.last_word] if self.log else []
        del self.log[:]
        self.machines = self.keys = 0
        self.has_handlers = False
        self.last_name = None
        return total, log


@cython.final
cdef class OutcomeHandler:
    """Wraps a write handler, gives each of its runs a moment, and adds it to the entry's outcome.

    Use `call` in place of the handler. Python calls a bound method faster than a `__call__`.
    """

    cdef str name
    cdef u64 start
    cdef int kind
    cdef object run
    cdef Outcome outcome
    cdef Moments moments

    def __init__(
        self, str name, int kind, run, Outcome outcome not None, Moments moments not None, /
    ):
        self.name, self.kind, self.run = name, kind, run
        self.outcome, self.moments = outcome, moments
        self.start = mixed(IS_COMMAND, digest_value(name, 0))

    def call(self, node, words, /):
        """Run the handler."""
        cdef Outcome outcome = self.outcome
        cdef bint has_failed = True
        cdef int depth = depth_reset()  # so that all nodes hit the recursion limit alike
        outcome.is_open, outcome.word, outcome.subject = True, self.start, None
        if self.kind != RUNS_MACHINE:  # that has run already, at the moment that it reserved
            self.moments.advance()
        try:
            result = self.run(node, words)
            has_failed = False
            return result
        finally:
            depth_restore(depth)
            outcome.is_open = False
            name = outcome.subject if self.kind == RUNS_BUILT_IN else None
            outcome.finish(name or self.name, self.kind, mixed(outcome.word, has_failed))
