# A connected socket on a Poller. Included by _poller.pyx.

cdef enum:
    PARTS_MAX = 64  # of one send
    READS_MAX = 16  # in one turn, so that a busy socket cannot hold up the others


@cython.final
cdef class SocketTransport:
    """The part of asyncio's transport interface that links and the pipe use.

    The protocol must be an asyncio.BufferedProtocol. It is never asked to pause writing: senders
    look at `get_write_buffer_size` instead. `extra` is what `get_extra_info` knows. Nothing is read
    before the first `resume_reading`.
    """

    def __init__(self, Poller poller not None, loop, sock, protocol, dict extra not None):
        self.poller = poller
        self.loop = loop
        self.sock = sock
        self.fd = sock.fileno()
        self.extra = extra
        self.protocol = protocol
        self.unsent = deque()

    def get_extra_info(self, name, default=None):
        return self.extra.get(name, default)

    def set_protocol(self, protocol):
        self.protocol = protocol

    def read_into(self, FrameReader reader not None):
        """Call the reader's methods for received bytes in place of the protocol's."""
        self.reader = reader

    def is_closing(self):
        return self.closing

    cpdef Py_ssize_t get_write_buffer_size(self) noexcept:
        return self.unsent_bytes

    def pause_reading(self):
        self.is_reading = False
        self.watch()

    def resume_reading(self):
        self.is_reading = not self.closing
        self.watch()

    def write(self, data):
        self.writelines([data])

    def writelines(self, parts):
        """Send what the kernel takes now, and queue the rest. After `close`, do nothing."""
        if not self.closing:
            self.queue([bytes(part) for part in parts])

    cpdef bint send_if_idle(self, list parts) except -1:
        """Like `writelines`, but return False instead if it is closing or bytes are queued."""
        if self.closing or self.unsent_bytes:
            return False
        self.queue(parts)
        return True

    cdef int queue(self, list parts) except -1:
        cdef Py_ssize_t size = 0, sent = 0
        for part in parts:
            size += len(<bytes?> part)
        if size and not self.unsent_bytes:
            sent = self.send(parts)
        if sent < size and not self.is_lost:
            self.unsent.extend(parts)
            self.unsent_bytes += size
            self.drop_sent(sent)
        return 0

    def close(self):
        """Stop reading, and close once everything is sent."""
        self.closing = True
        self.is_reading = False
        self.drop_sent(0)

    def abort(self):
        """Close at once."""
        self.lose(None)

    cdef int watch(self) except -1:
        cdef uint32_t mask = EPOLLIN * self.is_reading | EPOLLOUT * (self.unsent_bytes > 0)
        if mask != self.mask:
            self.poller.watch(self.fd, self.mask, mask, self)
            self.mask = mask
        return 0

    cdef int on_ready(self, uint32_t mask) except -1:
        try:
            if mask & (EPOLLIN | EPOLLERR | EPOLLHUP):
                self.receive()
            if mask & (EPOLLOUT | EPOLLERR | EPOLLHUP) and self.unsent_bytes:
                self.drop_sent(self.send(self.unsent))
        except Exception as error:
            self.lose(error)
            self.poller.on_error(error)
        return 0

    cdef int receive(self) except -1:
        cdef Py_buffer view
        cdef char* space
        cdef Py_ssize_t count, room
        cdef int _attempt, code

        for _attempt in range(READS_MAX):
            if not self.is_reading:
                break
            if self.reader is not None:
                space = self.reader.space(&room)
                count = recv(self.fd, space, <size_t> room, 0)
                code = errno
            else:
                PyObject_GetBuffer(self.protocol.get_buffer(-1), &view, PyBUF_WRITABLE)
                room = view.len
                count = recv(self.fd, view.buf, <size_t> room, 0)
                code = errno
                PyBuffer_Release(&view)

            if count > 0 and self.reader is not None:
                self.reader.buffer_updated(count)
            elif count > 0:
                self.protocol.buffer_updated(count)
            elif count < 0:
                self.fail(code)
            elif self.protocol.eof_received():
                self.pause_reading()
            else:
                self.close()

            if count < room:
                break
        return 0

    cdef Py_ssize_t send(self, pieces) except -1:
        """Offer `pieces` from `offset` on to the kernel, and return how many bytes it took."""
        cdef iovec[PARTS_MAX] parts
        cdef msghdr message
        cdef Py_ssize_t count = 0, skip = self.offset
        for piece in pieces:
            parts[count].iov_base = PyBytes_AS_STRING(piece) + skip
            parts[count].iov_len = <size_t> (PyBytes_GET_SIZE(piece) - skip)
            skip = 0
            count += 1
            if count == PARTS_MAX:
                break
        memset(&message, 0, sizeof(message))
        message.msg_iov, message.msg_iovlen = parts, <size_t> count
        count = sendmsg(self.fd, &message, MSG_NOSIGNAL)
        if count < 0:
            self.fail(errno)
        return max(count, 0)

    cdef int drop_sent(self, Py_ssize_t count) except -1:
        self.unsent_bytes -= count
        self.offset += count
        while self.unsent and self.offset >= len(self.unsent[0]):
            self.offset -= len(self.unsent.popleft())
        if self.closing and not self.unsent_bytes:
            return self.lose(None)
        return self.watch()

    cdef int fail(self, int code) except -1:
        if code != EAGAIN and code != EINTR:
            self.lose(OSError(code, os.strerror(code)))
        return 0

    cdef int lose(self, error) except -1:
        if not self.is_lost:
            self.is_lost = self.closing = True
            self.is_reading = False
            self.unsent.clear()
            self.unsent_bytes = self.offset = 0
            self.watch()
            self.loop.call_soon(self._end, error)
        return 0

    def _end(self, error):
        protocol, self.protocol, self.reader = self.protocol, None, None
        try:
            protocol.connection_lost(error)
        finally:
            self.sock.close()
