"""What machines need to replay a log below level 5, where every node runs every write."""
