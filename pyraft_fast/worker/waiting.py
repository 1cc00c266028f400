"""Blocking handlers, which return `Wait` when they have nothing for their caller yet."""

from pyraft_fast._commands.blocking import Wait, may_take, may_wait

__all__ = ["Wait", "may_take", "may_wait"]
