"""How nodes that run different releases agree on what commands mean."""
