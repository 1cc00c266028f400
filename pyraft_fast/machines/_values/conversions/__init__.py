"""The methods of `ValueType`, in one module for each place that a value can go to.

A `ValueType` stands for one annotation of a machine, such as `list[Order]`:

    module    for                    from a value                            back to a value
    state     stored values          keep                                    fetch
    words     a command's arguments  word, plain                             read, parse
    answers   a command's result     reply, pack_reply, encode_reply, copy   take
    keys      the keys of tables     name, canonical                         key

`base` has the attributes that they share. Each class extends the one before it, because a compiled
class can have only one base. `ValueType` extends the last, and is the only one with instances.

All of them leave the work to `self.root`, the *codec* of the annotation `self.kind`. Its `lower`
turns a value into *data* that msgpack can encode, such as `{"item": "pen"}`, and `lift` turns those
back. Its `fits` says whether a value certainly has the declared classes throughout. `self.codec` is
the same codec without its outermost constraints, such as `Gt(0)`. A `Purpose`, like STORE or CALL,
tells a codec where the value goes, and how strictly to check it.

- A *simple* type is `str`, `int`, `float`, `bool` or `bytes`. Its values need no encoding.
- A *record* is an instance of a class with fields, such as a dataclass or a pydantic *model*.
- `self.traits` are facts about the type, which let us skip the work that it cannot need.
- Some losses raise no error, as when a tuple in an `Any` comes back as a list. So `_read_back`
  decodes a sample of the values again, and warns if one has changed.
- An iterator can be read only once, so `drained` first replaces those in a value with lists.
- "Release 0.6" and the like are releases of pyraft-fast, and a release without a number is one of
  the user's program. The cluster's *level* says which formats all its nodes know.
"""
