"""Creates the instance of a machine's class, and connects it to a node's stores.

The instance holds no data. The single values of `Orders` share the store "orders", and a table gets
its own, such as "orders.items". We put a view of each store into the instance, so that
`self.items[key]` goes through the running command's transaction. All versions of a machine have
their own instance and views, over the same stores.
"""

import random
from collections.abc import Callable

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._state.attributes import reset_caches
from pyraft_fast.machines._state.fields import StoredFields
from pyraft_fast.machines._state.transaction import MachineTransaction


def make_machine(
    shape: Shape,
    transaction: MachineTransaction,
    find_other: Callable[[type[Machine]], Machine],
    get_random: Callable[[], random.Random],
    is_drill: bool,
) -> Machine:
    """Create a machine. The two functions implement its `self.other` and `self.random`."""
    kind = shape.kind
    try:
        machine = kind()
    except AttributeError as error:
        raise ConfigError(
            f"{kind.__name__}.__init__ cannot use the state: give the fields their defaults in "
            "the class, and do not make it a dataclass"
        ) from error

    machine_name = kind.machine_name
    key = changed_key(kind)
    fields = StoredFields(
        machine_name,
        transaction,
        {**shape.former_fields, **shape.implicit},  # implicit fields have no annotation
        shape.defaults,
    )
    tables = {
        name: shape.table_classes[name](f"{machine_name}.{name}", transaction, *forms)
        for name, forms in shape.tables.items()
    }
    for view in (fields, *tables.values()):
        view.machine_key = key
        transaction.store.changes.on_expired[view.store_name] = view.expired

    # From here on, tables go by their attribute names, which may differ from the stored ones.
    fields.attributes = shape.stated  # the attribute for each `Stored(name=...)`
    tables = {shape.attribute(name): table for name, table in tables.items()}
    for name, table in tables.items():
        table.attribute = name
    # The class only declares an index. `over` makes a working one for this node's table.
    for name, index in shape.indexes.items():
        vars(machine)[name] = index.over(tables[index.table], name)
    vars(machine).update(
        tables,
        _work=transaction,
        _fields=fields,
        _others=find_other,
        _random=get_random,
        _is_drill=is_drill,
    )
    # A cache such as a `cached_property` would keep a result after the state has changed. This
    # has the transaction clear the machine's caches before each command.
    reset_caches(machine)
    return machine


def changed_key(kind: type[Machine]) -> tuple[str, str]:
    """Return the key on which a blocked caller waits for any change to a machine.

    It is a tuple, so it cannot collide with the Redis keys on which commands like BLPOP wait.
    """
    return "machine", kind.machine_name
