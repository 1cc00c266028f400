"""Compares a class with the catalog's entry and with the stored values.

`serving` uses this to choose the class in charge, and `planning` to judge a whole release.

    compatibility   finds what a class would lose or misread, going by its types
    evidence        looks at the stored values where the types cannot decide
    carry_over      tells which facts in an entry still hold for another class
    verdicts        the form in which `planning` reports its decisions
"""
