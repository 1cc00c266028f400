"""Builds the graph of codecs for an annotation.

Each codec holds the codecs of the types inside it. For `list[Order | None]`, where an `Order` has
the field `count: Annotated[int, Gt(0)]`:

    ItemsCodec -> Choice -> RecordCodec(Order) -> Checked -> Scalar(int)
                         -> Scalar(None)

`tree` looks at each annotation, and passes the harder ones to `record_types`, `unions` and
`annotated`. Those call `builder.build` for the types inside. A type that neither we nor pydantic
can store raises TypeError. A declaration that makes no sense raises ValueError, so that pydantic
does not take it over.

The choice of a codec decides the stored bytes. Old data must stay readable, and during an upgrade
we must write as the older nodes do. That explains the cases that name a release of pyraft-fast:

- Release 0.8 left more types to pydantic, such as `Iterable`. These get a `TwoFormats` codec, which
  reads pydantic's format and ours.
- Wherever 0.8 chooses another codec or checks less, we set `differs_at_level_8`. `_legacy` then
  builds a second graph, which writes until all nodes are upgraded.
- Release 0.6 judges limits differently, so `Checked` also has a *legacy* check.
"""
