"""The result of stat(), which reads the whole tree only for a program that wants more than the number of entries."""

import contextlib
import functools
import weakref
from collections.abc import Callable, Iterator
from typing import Any

from ._engine import Transaction, _Database, _PageCount
from ._errors import Error

PAGE_FIELDS = ("depth", "branch_pages", "leaf_pages", "overflow_pages")


class Statistics(dict[str, Any]):
    """A dict whose page fields are counted on first use. It keeps neither its transaction nor its environment open.

    Until then they hold None, so that an extension that bypasses these methods gets no wrong number.
    """

    __slots__ = ("_count", "_env", "_file", "_flags", "_tree", "_txn")

    def __new__(cls, *arguments: Any, **fields: Any) -> Any:
        # dataclasses.asdict() and others rebuild a mapping by calling its type.
        return super().__new__(cls) if arguments and isinstance(arguments[0], Transaction) else dict(*arguments, **fields)

    def __init__(self, txn: Transaction[Any], tree: bytes | None, count: _PageCount, page_size: int, entries: int) -> None:
        super().__init__(psize=page_size, depth=None, branch_pages=None, leaf_pages=None, overflow_pages=None, entries=entries)
        env = txn.env
        self._txn, self._env, self._file, self._flags, self._tree = weakref.ref(txn), weakref.ref(env), env._data_file, env._flags, tree
        self._count: _PageCount | None = count

    def _measure(self, txn: Transaction[Any]) -> dict[str, int]:
        return txn.stat(_Database(txn.env, self._tree), pages=True)

    def _measure_closest_state(self) -> dict[str, int]:
        from ._environment import Environment

        # Either may have ended. Any other error recurs below.
        with contextlib.suppress(Error):
            if txn := self._txn():
                return self._measure(txn)
        with contextlib.suppress(Error):
            if (env := self._env()) is not None:
                with env.begin() as txn:
                    return self._measure(txn)
        try:
            lock = self._flags["lock"] or not self._flags["readonly"]
            with Environment(self._file, subdir=False, readonly=True, lock=lock) as env, env.begin() as txn:
                return self._measure(txn)
        except Error as error:
            error.add_note("A result of stat() counts its pages when they are first used. stat(pages=True) counts them at once.")
            raise

    def _complete(self) -> None:
        if count := self._count:
            pages = count.take() or self._measure_closest_state()
            # The program may have set or deleted a field.
            super().update({field: pages[field] for field in PAGE_FIELDS if dict.get(self, field, 0) is None})
            self._count = None

    def __getitem__(self, key: str) -> Any:
        if key in PAGE_FIELDS:
            self._complete()
        return super().__getitem__(key)

    def get(self, key: str, default: Any = None, /) -> Any:
        return self[key] if key in self else default

    def __iter__(self) -> Iterator[str]:
        """With this override, dict(), update() and ** use __getitem__ instead of copying the stored values."""
        return super().__iter__()

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


def completing(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(*arguments: Any) -> Any:
        for argument in arguments:
            if isinstance(argument, Statistics):
                argument._complete()
        return method(*arguments)

    return call


# The other methods of dict that read values.
for name in ("__eq__", "__ne__", "__or__", "__repr__", "copy", "items", "pop", "popitem", "setdefault", "values"):
    setattr(Statistics, name, completing(getattr(dict, name)))
