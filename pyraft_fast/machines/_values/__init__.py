"""Checks, encodes and decodes the values of machines, as their type annotations direct.

A program declares `orders: dict[str, Order]`, and expects each order to come back as it went in: on
another node, after a restart, and in its next release. The same goes for the arguments and answers
of commands. We use no pickle, and msgpack alone would lose classes and time zones. So each
annotation becomes a graph of *codecs*, one for each type in it:

                         lower                             encode
    Order("pen", 3)    --------->   {"item": "pen", ...}  -------->   msgpack bytes
       a *value*       <---------        its *data*       <--------
                         lift                              decode

Each such pass is given a `Purpose`, whose flags say where the value goes and how strictly it is
checked. Start reading at `value_type`, through which other packages use all this.

    the interface         value_type, conversions/
    building the graph    building/, hints, constraints, limits
    record classes        records, record_classes, record_checks, hooks
    the codecs            codecs/, rare_codecs, tagged, pseudo_scalar, members, two_formats
    their helpers         purpose, plain, standard_values, times, iterators
    pydantic              models, validation, model_codecs, foreign, foreign_records,
                          pydantic_internals
    facts about a type    traits/, places, immutable, fingerprinted
    classes that change   stored, unknown_fields, rewriting, walk, enum_translation, enum_fallbacks
    reporting losses      readback, differences, undeclared_attributes, equality, notices, growth,
                          messages
    calls                 arguments, answer
    a machine's dicts     table, dict_views (here, because codecs must recognize them)

These rules always hold:

1. A value comes back unchanged, or the operation that would lose data is refused. Where existing
   programs may rely on the loss, we warn instead.
2. Stored bytes stay readable. During a rolling upgrade, the older release must also read those
   that the newer one writes. "Release 0.8" and the like name releases of pyraft-fast; a release
   without a number is one of the user's program.
3. A newly stored record has all its defaults filled in, so that a later change of a default
   cannot change it.
4. A record's validators and hooks take effect once. If one adds tax to a price, loading the record
   must not add it again.

These words recur:

- A *hint* is an annotation. Its `ValueType` has the graph in `root`, and facts about it in
  `traits`. `keep` encodes a value for the state, and `fetch` decodes it.
- A *record* is a class with named fields, such as a dataclass, or an instance of one. A *model*
  is a record of pydantic's. A *hook* is a method like `__post_init__` or `model_post_init`.
- A *scalar* is a value such as a number or a date. Containers and records are *compound*.
- A *word* is one argument of a command as it travels. Redis clients send text, and Python
  callers, who are called *typed*, send data.
- A *generated* default comes from the program's factory, such as `uuid4`, and may differ each
  time.
- An *unknown* field is in the data but not in the class, because another release has written it.
- A *table* is a dict of a machine, whose items are stored one by one.
- A *tag* is a name in the data that says which alternative of a union they belong to.
- A *foreign* type, such as `Path`, is one that we leave to pydantic, which writes it as JSON data.
- A *limit* or *constraint* is a condition in an annotation, such as `Gt(0)`. `codec.bare` is a
  codec without its limits.
- `Stored(name="old")` in an annotation lets a renamed field keep its *stored name*. Its new name is
  then its *own name*. `Stored(missing=0)` gives the value for data that lack the field.
- A machine's `drops` list the removed fields whose data are to be deleted.
- A *schema* describes a machine's types. The cluster keeps it in the *catalog*, to check new
  releases against it.
- The cluster's *level* says which formats all nodes know. *Legacy* means the rules below level 7,
  which are those of release 0.6.

Besides `lower` and `lift`, every codec has these methods:

    write, read   do the same, but straight to and from msgpack, which is faster
    fits          says whether a value certainly has the declared classes throughout
    children      returns the codecs of the types directly inside it
    walk(seen)    yields itself and all codecs inside it, skipping those in the set `seen`

A union's codec has its alternatives in `members`. A record's has `fields`, which are pairs of a
`RecordField` and a codec, and `is_array` if its data are a list and not a dict. A scalar's has
`infos`, which are msgspec's descriptions of its types. `plain(data)` makes a deep copy that has
only built-in types, and `decode(encode(data))` shows data as they would come out of the state.

Codecs are built once for each machine's class, and are shared by all threads, in nodes and in
clients. So the state of one pass belongs in its `Purpose`, and never in a codec.

The flags of a `Purpose` that recur most are:

- `is_stored`: the data go into or come out of the state. `is_strict`: they go in, and must fit.
- `is_call`: they are arguments. `is_argument`: a node is reading those. `is_text`: a Redis client
  has sent them. `is_converted`: they are a timer's, from a migration, and may be lowered already.
- `is_answer`: they are a result. `is_shown`: it is for a Redis client or a person. `is_local`: it
  is for a caller in this process.
- `is_key`: equal values must give equal data. `has_limits`: limits are checked.
- `takes_notes`: lifting records in the purpose whether fields were missing or unknown.
- `warns`: losses are logged. `has_zones`: times keep the names of their zones.

The purposes in use are constants. ENCODE loads stored values, and encodes them without checks.
STORE also checks their types, and STORE_LIMITED their limits. CALL sends arguments, which a node
reads with ARGUMENT, or with TEXT if a Redis client has sent them. RETURN is for answers to Python
callers, and SHOW for those to Redis clients. KEY is for the keys of tables.
"""
