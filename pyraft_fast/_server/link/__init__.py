"""The link to the consensus process, and what it reports."""
