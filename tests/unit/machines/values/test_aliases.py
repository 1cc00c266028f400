"""A model whose validator expects aliases is taken as an argument, and still checked."""

import pytest
from pydantic import BaseModel, Field, model_validator
from pydantic.alias_generators import to_camel

from pyraft_fast import Machine, write
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster


class User(BaseModel, alias_generator=to_camel):
    user_name: str
    login_count: int = Field(0, ge=0)

    @model_validator(mode="before")
    @classmethod
    def respell(cls, data):
        return {to_camel(key): value for key, value in data.items()}


class Guest(BaseModel, alias_generator=to_camel):
    user_name: str
    display_name: str

    @model_validator(mode="before")
    @classmethod
    def fill(cls, data):
        return {"displayName": data["userName"], **data}


class Directory(Machine):
    @write
    def add(self, user: User) -> User:
        return user

    @write
    def invite(self, guest: Guest) -> Guest:
        return guest


def test_a_validator_may_look_for_aliases():
    user, guest = User(userName="ann"), Guest(userName="bob")
    with Cluster(Directory, nodes=1) as cluster:
        assert cluster[Directory].add(user) == user
        assert cluster[Directory].invite(guest) == guest
        user.login_count = -1
        with pytest.raises(CommandError, match="must be User"):
            cluster[Directory].add(user)
