"""Checks, encodes and decodes the values of machines, as their type annotations direct.

A program declares `orders: dict[str, Order]`, and expects each order to come back as it went in: on
another node, after a restart, and in its next release. The same goes for the arguments and answers
of commands. We use no pickle, and msgpack alone would lose classes and time zones. So each
annotation becomes a graph of *codecs*, one for each type in it:

                         lower                             encode
    Order("pen", 3)    --------->   {"item": "pen", ...}  -------->   msgpack bytes
       a *value*       <---------        its *data*       <--------
                         lift                              decode

Each such pass is given a `Purpose`, which says where the value goes and how strictly it is
checked. Start reading at `value_type`, through which other packages use all this.

Each folder imports only those above it:

    pydantic_classes   inspects pydantic's classes, and runs their validators
    data               converts data to bytes, and handles times and other single scalars
    annotations        resolves annotations, and reads their constraints
    records            inspects record classes of all kinds, and their instances
    losses             refuses a value that would not come back whole
    codecs             the codecs of the common types, which are compiled
    special_codecs     the codecs of all other types
    traits             facts about a type as a whole
    building           builds the graph of codecs for an annotation
    conversions        the methods of `ValueType`
    class_changes      handles stored values whose classes have changed

Any folder may import `purpose`, `messages` and `dict_views`, and the annotations that programs use,
in `stored` and `table`. The other modules build on `value_type`: `arguments` and `answer` for
calls, `fingerprinted` for a command's checksum, and `growth` for a warning about large values.

An exception travels to other nodes under its module's name. So those in `messages`, `answer` and
`losses` must stay there, or another release would not find their classes.

These rules always hold:

1. A value comes back whole, or the store, call or answer that would change it is refused. A type
   that we have not decided on is refused at the start.
2. Stored bytes stay readable. During a rolling upgrade, the older release must also read those
   that the newer one writes. "Release 0.8" and the like name releases of pyraft-fast; a release
   without a number is one of the user's program.
3. A newly stored record has all its defaults filled in, so that a later change of a default
   cannot change it.
4. A record's validators and hooks take effect once. If one adds tax to a price, loading the record
   must not add it again.
5. Codecs are built once for each machine's class, and are shared by all threads, in nodes and in
   clients. So the state of one pass belongs in its `Purpose`, and never in a codec.

A *hint* is an annotation, and a *model* is a record of pydantic's. A *scalar* is a value such as a
number or a date, whereas containers and records are *compound*.
"""
