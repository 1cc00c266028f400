"""A plugin for mypy: an object's attributes are assigned only by the module of its class.

A flag that one object sets and another reads has its rules in neither class. Pass the value to the
constructor, derive it, or give the owner a method that is named for the event. The classes of one
module do one job, and may assign each other's attributes.

The check goes by types, so it sees neither `setattr` nor an object whose type is `Any`.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from mypy.errorcodes import ErrorCode
from mypy.nodes import MemberExpr
from mypy.plugin import AttributeContext, Plugin
from mypy.types import Instance, Type

PACKAGE: Final = "pyraft_fast."
CHECKED: Final = ("_consensus", "_node", "_server", "_store", "machines", "node")
OWNERSHIP: Final = ErrorCode("ownership", "Check that objects assign their own state", "General")

# Plain records, all of whose fields others may assign.
RECORDS: Final = {
    # Counters, and facts for CLIENT LIST
    "_server.clients.client_state.ClientInfo",
    "_server.clients.front.Stats",
    "_server.dispatch.command_stats.CommandStats",
    "_server.zookeeper.monitoring.Traffic",
    # The items of a queue, which fills them in
    "_server.dispatch.rounds.ReadGroup",
    "_server.writes.batches.OpenBatch",
    "_server.writes.batches.SentBatch",
    # Replicated data
    "_server.groups.state.Directory",
    "_server.groups.state.Import",
    "_server.groups.state.Listing",
    "_server.groups.state.Move",
    "_server.groups.state.State",
    "machines._classes.timers.Timer",
    # The native half of a `LongList`
    "_native._elements.Middle",
    # What a node knows of its run
    "_node.lifecycle._Run",
}

# The single attributes that others may assign, by class.
ATTRIBUTES: Final = {
    # Most of these are assigned for every command, entry or turn, where a call costs instructions.
    "_commands.gate.Caller": "deadline",
    "_store.observers.KeyObservers": "deferred",
    "_consensus.transport.receiver.Caller": "heard_at",
    "_raft.base.BaseState": "steady_ms",
    "_server.digests.running_digest.RunningDigest": "index",
    "_server.dispatch.bound_command.BoundCommand": "digested noop_rest noop_score",
    "_store.databases.OwnedDatabase": "removed",
    "_store.field_expiry.ObservedDatabase": "has_expiring_fields",
    "machines._execution.runner.CommandRunner": "default_check is_tentative pinned_name",
    "machines._indexes.entries.Entries": "bit in_flight",
    "machines._indexes.layers.Layer": "unseen",
    "machines._indexes.own_changes.OwnLayer": "removed",
    "machines._state.interfaces.UndoLog": "wait",
    "machines._state.transaction.MachineTransaction": (
        "assignments captured command is_open is_write keeps_fetched overlays pending_exception "
        "savepoint thread write_sets"
    ),
    "machines._values.purpose.NotingPurpose": "has_unknown lacks_default lacks_generated",
    # Parts of a request, a reply or a job that is not handed over yet
    "_consensus.log.writer.WriteJob": "first_index is_quiet may_wait",
    "_consensus.transport.proposals.Proposal": "code time_ms traces",
    "_server.dispatch.requester.Requester": "read_mode",
    "errors.Duplicate": "index key",
    "future.Future": "resolver_thread_id",
    "machines._feed.feed.StateCopy": "values",
    # Replicated data, which are set by whatever feeds the store
    "_store.databases.Databases": "count expired_keys seed",
    "_store.interfaces.Database": "level now_ms shift_ms",
    "_store.store.Store": "level now_ms shift_ms version",
    "_store.types.streams.Consumer": "active_ms",
    "_store.types.streams.ConsumerGroup": "consumers",
    "_store.types.streams.Stream": "added deleted_id free_bytes free_entries last_id trail",
    # Settings that are completed before the start
    "_config.settings.Settings": (
        "cluster_secret folder leader_tasks load machines redis_refusal services"
    ),
    # Codecs are completed after they are made, because a type may contain itself.
    "machines._values.building.builder.Builder": "has_validators",
    "machines._values.codecs.base.Codec": "is_mutable is_unknown_to_msgspec",
    "machines._values.codecs.record_layout.RecordLayout": (
        "has_custom_output has_more_than_fields is_array is_recursive post_init tag "
        "unstorable_reason"
    ),
    "machines._values.special_codecs.opaque.Opaque": "is_compared",
    "machines._values.special_codecs.rare_codecs.Backlink": "target",
    # A machine's class and its entry in the catalog decide these; see `view_setup`.
    "machines._state.encoded_store.EncodedStore": "conversion first_defaults may_drop",
    "machines._state.fields.StoredFields": "attributes defaults whole_tables",
    "machines._state.store_view.StoreView": "is_incomplete retyped",
    "machines._state.tables.StoredDict": "attribute",
    "machines._state.write_set.WriteSet": "key_order machine_key",
    # Caches, and the options of the objects that another one has made
    "_commands.acl.user.User": "plans",
    "_store.channels.PubSubMessage": "encoded",
    "_consensus.transport.receiver.Receiver": "is_open",
    "_native._keyspace.Keyspace": "on_exposed",
    "_native._keyspace.KeyTracker": (
        "digests_bytes has_barrier has_plain_lists is_applying is_behind is_closed_to_machines "
        "store"
    ),
    "_native._keyspace.Moments": "is_on",
    "_native._keyspace.Outcome": "is_on",
    "_native._keyspace.PackedDict": "keeps_raw",
    "_native._keyspace.StoredContainers": "keeps_values tracks_holds",
    "_native._keyspace.ValueCheck": "surveys takes_scalars",
    "_native._memory.Uses": "now",
    "_native._rng.Generator": "state",
    "_native._wire.FrameReader": "frame_bytes_max",
    "_store.watches.Watches": "runs_replicated",
    # pyraft's interface
    "worker.worker.Worker": "worker_offset",
}


class OwnershipPlugin(Plugin):
    def get_attribute_hook(self, fullname: str) -> Callable[[AttributeContext], Type] | None:
        return partial(_check, fullname) if fullname.startswith(PACKAGE) else None


def _check(fullname: str, context: AttributeContext) -> Type:
    if context.is_lvalue and isinstance(context.context, MemberExpr):
        owner, _, name = fullname.removeprefix(PACKAGE).rpartition(".")
        is_open = owner in RECORDS or name in ATTRIBUTES.get(owner, "").split()
        if not is_open and _is_foreign(context):
            context.api.fail(
                f'"{owner}.{name}" is the state of another object; see tools/ownership.py',
                context.context,
                code=OWNERSHIP,
            )
    return context.default_attr_type


def _is_foreign(context: AttributeContext) -> bool:
    """Whether a checked module assigns to an object that is of none of its own classes."""
    module: str = context.api.tree.fullname  # type: ignore[attr-defined]
    if module.removeprefix(PACKAGE).partition(".")[0] not in CHECKED:
        return False
    classes = context.type.type.mro if isinstance(context.type, Instance) else []
    # A protocol describes an object of another module.
    return not any(one.module_name == module and not one.is_protocol for one in classes)


def plugin(version: str) -> type[Plugin]:
    return OwnershipPlugin
