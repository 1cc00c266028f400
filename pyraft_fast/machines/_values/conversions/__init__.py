"""The methods of `ValueType`, in one module for each place that a value can go to.

A `ValueType` stands for one annotation of a machine, such as `list[Order]`:

    module    for                    from a value                            back to a value
    state     stored values          keep                                    fetch
    words     a command's arguments  word, plain                             read, parse
    answers   a command's result     reply, pack_reply, encode_reply, copy   take
    keys      the keys of tables     name, canonical                         key

`base` has the attributes that they share. Each class extends the one before it, because a compiled
class can have only one base. `ValueType` extends the last, and is the only one with instances.

All of them leave the work to the annotation's codec. The exception is a *simple* type: `str`,
`int`, `float`, `bool` or `bytes`, whose values need no encoding.
"""
