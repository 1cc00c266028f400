from pyraft_fast._commands.machine_call cimport machine_call
from pyraft_fast.protocol._answers cimport PackedAnswer, RawReply

cpdef pack_reply(value, bint has_details, bint shows_traceback)
