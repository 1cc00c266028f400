"""Builds the parts of one Raft group's replica, and drives them."""
