"""A ZooKeeper server, written as an ordinary program on the public API. Read it in this order:

wire        the bytes of ZooKeeper's protocol
znodes      a znode, and the rules for paths and ACLs
creators    whom the scheme `auth` in an ACL stands for
editor      what each write does to the znodes
tree        the machine, which replicates znodes and sessions
mirror      each node's copy of the tree, kept current by the change feed
watches     who is notified of which change
reads       the requests that the mirror answers
monitoring  the four-letter words
connection  one client: its session, its user, and the order of its requests
reaper      what expires sessions, containers and TTL nodes
server      the service that listens on the port
importer    the tool that copies another ZooKeeper's tree
"""
