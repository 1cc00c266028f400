"""The replicated state, and this server's node. Importing it starts nothing."""

from dataclasses import dataclass

from pyraft_fast import Machine, raft, read, write


@dataclass
class Poll:
    question: str
    votes: dict[str, int]  # by choice


class NoPoll(LookupError):
    pass


class Refused(ValueError):
    pass


class Polls(Machine):
    polls: dict[int, Poll]

    @write
    def create(self, question: str, choices: list[str]) -> int:
        if not question or len(set(choices)) < 2:
            raise Refused("a poll needs a question and at least two choices")
        id = len(self.polls) + 1
        self.polls[id] = Poll(question, dict.fromkeys(choices, 0))
        return id

    @write
    def vote(self, id: int, choice: str) -> Poll:
        poll = self.get(id)
        if choice not in poll.votes:
            raise Refused(f"the choices are {', '.join(poll.votes)}")
        poll.votes[choice] += 1
        return poll

    @read
    def get(self, id: int) -> Poll:
        if id not in self.polls:
            raise NoPoll(f"there is no poll {id}")
        return self.polls[id]


node = raft.make_default_node(variable="NODE", machines=[Polls])
node.config_set("raft-read-timeout", "5")  # a read that runs away must not hold up the server
polls = node.retrying(10).sync[Polls]  # its calls outlast a failover, and take effect once
