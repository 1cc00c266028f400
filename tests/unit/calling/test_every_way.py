"""Arguments, keywords, answers, exceptions, waiting and cancelling are the same in every way."""

import asyncio
import contextlib
import enum
import random
import re
import traceback
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from pydantic import AfterValidator

from pyraft_fast import Machine, Node, read, write
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import CommandError, HandlerError
from pyraft_fast.machines._values.conversions.words import VERBATIM
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import WAIT_SECONDS, free_port
from tests.support.samples import examples, sample
from tests.unit.client.ways import second_worker
from tests.unit.machines.bench import Bench
from tests.unit.machines.programs import kinds, scope
from tests.unit.server.fake import eventually

pytestmark = pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")


class Reason(enum.Enum):
    TAKEN = "taken"


@dataclass
class User:
    name: str


class Conflict(Exception):
    def __init__(self, reason, others):
        super().__init__(reason)
        self.reason, self.others = reason, others


def refuse(name):
    try:
        {}[name]
    except KeyError as error:
        raise Conflict(Reason.TAKEN, {"first": [User(name)]}) from error


TRACER = TracerProvider(shutdown_on_exit=False).get_tracer("blog")


def parent_span():
    """The ids of the trace and of the span in which the running command is."""
    with TRACER.start_as_current_span("inside") as span:
        return span.parent and f"{span.parent.trace_id} {span.parent.span_id}"


def in_own_loop(value):
    """Like Django's ORM, this fails where an event loop is running."""
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        return loop.run_until_complete(asyncio.sleep(0, value))


class Blog(Machine):
    jobs: list[str]

    @read
    def listing(self, tag: str | None = None, author: str | None = None, limit: int = 20) -> str:
        return repr((tag, author, limit))

    @write
    def flag(self, value: bool | int | float | str | None, *, note: Any = None) -> str:
        return repr((value, note))

    @write
    def say(self, text: str | list[str]) -> str:
        return repr(text)

    @write
    def say_checked(self, text: Annotated[str | list[str], AfterValidator(in_own_loop)]) -> str:
        return repr(text)

    @read
    def hear(self, text: str | dict[str, int] | None) -> str:
        return repr(text)

    @write
    def register(self, name: str) -> None:
        refuse(name)

    @read
    def check(self, name: str) -> None:
        refuse(name)

    @write
    def offer(self, job: str) -> None:
        self.jobs.append(job)

    @write(waits=True)
    def take(self, seconds: float | None = None) -> str | None:
        if not self.jobs:
            self.wait(seconds)
        return self.jobs.pop(0)

    @write(waits=True)
    def take_for(self, users: list[User]) -> list[User]:
        return [*users, User(self.take())]

    @read
    def queued(self) -> list[str]:
        return self.jobs

    @read
    def echo(self, value: dict[str, Any]) -> dict[str, Any]:
        return value

    @read
    def users(self, name: str, count: int) -> tuple[int, list[User]]:
        return count, [User(name)]

    @read
    def traced_read(self) -> str | None:
        return parent_span()

    @write
    def traced_write(self) -> str | None:
        return parent_span()

    @write(idle=True)
    def traced_idle(self) -> str | None:
        return parent_span()

    @write
    def write_with_own_loop(self, text: Annotated[str, AfterValidator(in_own_loop)]) -> str:
        return in_own_loop(text)

    @read
    def read_with_own_loop(self, text: str) -> str:
        return in_own_loop(text)

    @write(waits=True)
    def traced_take(self) -> str | None:
        if not self.jobs:
            self.wait()
        self.jobs.clear()
        return parent_span()


def draw_echoes(count):
    """A machine with a write and a read for each of `count` types, and values of those types."""
    rng = random.Random(1)
    drawing, types = kinds.Kinds(rng), []
    for _ in range(count):
        drawing._favourites = rng.sample([*kinds.SIMPLE], 5)
        types.append(drawing.any(rng.randint(0, 3)))
    source = kinds.declarations(kinds.Changes(), *types) + "class Echoes(Machine):\n"
    for at, kind in enumerate(types):
        for how in ("write", "read"):
            source += f"    @{how}\n    def {how}{at}(self, value: {kind.text}) -> {kind.text}:\n"
            source += "        return value\n"
    names = scope.load(re.sub(f"{kinds.OLD}.*|{kinds.NEW}", "", source))
    values = [[eval(kinds.value(rng, kind), names) for _ in range(3)] for kind in types]
    return names["Echoes"], values


Echoes, VALUES = draw_echoes(examples(150))
MACHINES = [Blog, Echoes]


@dataclass
class Places:
    leader: Node
    follower: Node
    worker: Node  # of the follower's server
    simulated: Cluster


@pytest.fixture(scope="module")
def places(tmp_path_factory):
    members = {nid: f"127.0.0.1:{free_port()}" for nid in "12"}
    with contextlib.ExitStack() as stack:
        nodes = []
        for nid, addr in members.items():
            folder = tmp_path_factory.mktemp(nid)
            node = Node(nid, addr, members, folder=folder, machines=MACHINES, priority=3 - int(nid))
            node.is_shared = True
            node.start()
            stack.callback(node.__exit__)
            nodes.append(node)
        eventually(lambda: nodes[0].is_leader)
        for node in nodes:
            node.wait_ready(WAIT_SECONDS)
        worker = stack.enter_context(second_worker(nodes[1]))
        yield Places(*nodes, worker, stack.enter_context(Cluster(*MACHINES, nodes=1)))


class InThreads:
    """Blocking calls, which a test can await."""

    def __init__(self, calls):
        self._calls = calls

    def __getattr__(self, name):
        return partial(asyncio.to_thread, getattr(self._calls, name))


NODES = {
    "leader": lambda places: places.leader,
    "follower": lambda places: places.follower,
    "worker": lambda places: places.worker,
    "retrying": lambda places: places.leader.retrying(),
    "retrying-worker": lambda places: places.worker.retrying(),
    "test-cluster": lambda places: places.simulated.node,
}
AWAITED = [*NODES, "client"]
WAYS = [*AWAITED, *(f"{way}-thread" for way in AWAITED if way != "test-cluster")]


def run(places, way, machine, test):
    """Run a coroutine function with the machine's commands, as they are called in that way."""

    async def main():
        if way == "client":
            async with AsyncClient(places.follower.addr) as client:
                return await test(client[machine])
        if way == "client-thread":
            with Client(places.follower.addr) as client:
                return await test(InThreads(client[machine]))
        node = NODES[way.removesuffix("-thread")](places)
        return await test(InThreads(node.sync[machine]) if "thread" in way else node[machine])

    return asyncio.run(asyncio.wait_for(main(), WAIT_SECONDS))


@pytest.mark.parametrize("way", sample(4, WAYS))
def test_generated_values_come_back_as_they_went_in(places, way):
    async def test(echoes):
        for at, values in enumerate(VALUES):
            for value in values:
                for how in ("write", "read"):
                    answer = await getattr(echoes, f"{how}{at}")(value)
                    assert scope.exactly(answer) == scope.exactly(value), f"{how}{at}"

    run(places, way, Echoes, test)


@pytest.mark.parametrize("way", WAYS)
def test_any_keyword_may_be_left_out(places, way):
    async def test(blog):
        assert await blog.listing(author="ann") == "(None, 'ann', 20)"
        assert await blog.listing(limit=5) == "(None, None, 5)"

    run(places, way, Blog, test)


@pytest.mark.parametrize("way", WAYS)
def test_no_argument_turns_into_text(places, way):
    async def test(blog):
        for value in (False, 0, 5, 2.5, "5", "null", None):
            assert await blog.flag(value) == repr((value, None))
        for note in ({"a": 1}, 2.5, b"\xff", '{"a": 1}'):
            assert await blog.flag(1, note=note) == repr((1, note))
        with pytest.raises(CommandError, match=r"blog\.listing: .*tag"):
            await blog.listing(5)

    run(places, way, Blog, test)


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("name", ["register", "check"])
def test_an_exception_brings_its_objects_and_its_traceback(places, way, name):
    async def test(blog):
        with pytest.raises(Conflict) as raised:
            await getattr(blog, name)("ann")
        return raised.value

    error = run(places, way, Blog, test)
    assert isinstance(error, HandlerError) and error.args == (Reason.TAKEN,)
    assert (error.reason, error.others) == (Reason.TAKEN, {"first": [User("ann")]})
    printed = "".join(traceback.format_exception(error))
    assert "raise Conflict(Reason.TAKEN" in printed and "KeyError: 'ann'" in printed


@pytest.mark.parametrize("way", WAYS)
def test_text_that_looks_like_json_arrives_as_text(places, way):
    async def test(blog):
        for text in ("[urgent] call me", '["a"]', '{"a": 1}', VERBATIM + "x"):
            for command in (blog.say, blog.say_checked, blog.hear):
                assert await command(text) == repr(text)
            assert await blog.say(text=text) == repr(text)
        assert await blog.say(["[a]"]) == "['[a]']"

    run(places, way, Blog, test)


def test_a_caller_that_sends_only_text_writes_a_list_as_json(places):
    for name in ("blog.say", "blog.say@1"):
        assert places.leader.request(name, '["a"]') == "['a']"


@pytest.mark.parametrize("way", WAYS)
def test_no_answer_is_taken_for_a_message_of_ours(places, way):
    async def test(blog):
        for key in ("\x01", "bypass", "quit"):
            assert await blog.echo({key: 5}) == {key: 5}

    run(places, way, Blog, test)


@pytest.mark.parametrize("way", WAYS)
def test_a_read_answers_with_records_that_could_not_be_stored(places, way):
    async def test(blog):
        for name, count in (("ann", 1), ("ann", 2**70), ("\udcff", 1)):
            assert await blog.users(name, count) == (count, [User(name)])

    run(places, way, Blog, test)


async def in_own_span(call):
    """Whether a call runs inside the span in which it is made."""
    with TRACER.start_as_current_span("request") as span:
        ids = span.get_span_context()
        return await call() == f"{ids.trace_id} {ids.span_id}"


@pytest.mark.parametrize("way", WAYS)
def test_a_command_runs_inside_its_callers_trace(places, way):
    async def test(blog):
        for call in (blog.traced_read, blog.traced_write, blog.traced_idle):
            traced = [in_own_span(call) for _ in range(1 if "thread" in way else 100)]
            *are_inside, outside = await asyncio.gather(*traced, call())
            assert all(are_inside) and outside is None
            assert await in_own_span(call)
        taking = asyncio.ensure_future(in_own_span(blog.traced_take))
        await until(lambda: waiting_calls(places, way))
        await blog.offer("job")
        assert await taking

    run(places, way, Blog, test)


def test_ordered_calls_keep_their_own_traces(places):
    async def test():
        blog = places.follower.ordered()[Blog]
        return await asyncio.gather(*[in_own_span(blog.traced_write) for _ in range(3)])

    assert asyncio.run(test()) == [True] * 3


def waiting_calls(places, way):
    node = places.follower
    if way == "test-cluster":
        places.simulated.settle()
        node = places.simulated.node
    elif way.removesuffix("-thread") in ("leader", "retrying"):
        node = places.leader
    return node.engine.thread.service.waits.count_parked()


async def until(condition):
    while not condition():
        await asyncio.sleep(0.001)


@pytest.mark.parametrize("way", WAYS)
def test_a_call_waits_for_a_job_or_for_its_time(places, way):
    async def test(blog):
        assert await blog.take(0.01) is None
        taking = asyncio.ensure_future(blog.take())
        await until(lambda: waiting_calls(places, way))
        assert await blog.queued() == [], "other calls pass the one that waits"
        await blog.offer("job")
        assert await taking == "job"

    run(places, way, Blog, test)


@pytest.mark.parametrize("way", WAYS)
def test_a_call_keeps_its_records_while_it_waits(places, way):
    async def test(blog):
        taking = asyncio.ensure_future(blog.take_for([User("zoë")]))
        await until(lambda: waiting_calls(places, way))
        await blog.offer("job")
        assert await taking == [User("zoë"), User("job")]
        with pytest.raises(CommandError, match=r"not \[\{'name': 5\}\]"):
            await blog.take_for([{"name": 5}])

    run(places, way, Blog, test)


@pytest.mark.parametrize("way", AWAITED)
def test_a_cancelled_call_takes_no_job(places, way):
    async def test(blog):
        taking = asyncio.ensure_future(blog.take())
        await until(lambda: waiting_calls(places, way))
        taking.cancel()
        await until(lambda: not waiting_calls(places, way))
        await blog.offer("job")
        assert await blog.queued() == ["job"]
        assert await blog.take() == "job"

    run(places, way, Blog, test)


@pytest.mark.parametrize("way", WAYS)
def test_a_command_sees_no_event_loop(places, way):
    async def test(blog):
        assert await blog.write_with_own_loop("a") == await blog.read_with_own_loop("a") == "a"

    run(places, way, Blog, test)


class Mailer(Machine):
    sent: int = 0

    @write
    def send(self) -> int:
        self.sent += 1
        asyncio.get_running_loop().call_soon(int)
        return self.sent


def notify(node, words):
    return node.get_handler_func("mailer.send")(node, ["mailer.send"])


def test_a_write_gets_the_loop_only_where_the_log_would_change_its_meaning(tmp_path):
    program = {"machines": [Mailer], "handlers": {"notify": [notify, "we", 0, 0]}}
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, **program) as node:
        for call in (node.sync[Mailer].send, lambda: node.call("notify")):
            with pytest.raises(Exception, match="no running event loop"):
                call()

    async def replay():
        run = Bench(Mailer, level=11)
        run.store.tracker.is_applying = True
        return [run.command("mailer.send") for _ in range(2)]

    assert asyncio.run(replay()) == [1, 2]


def sees_loop(node, words):
    return int(asyncio._get_running_loop() is not None)


@pytest.mark.parametrize("flags", ["we", "r"])
def test_a_handler_sees_an_event_loop_in_a_test_as_on_a_node(flags, tmp_path):
    handlers = {"look": [sees_loop, flags, 0, 0]}
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, handlers=handlers) as node:
        assert node.call("look") == Cluster(handlers=handlers, nodes=1).send("look") == 1
