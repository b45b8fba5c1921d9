"""Writes a new bbolt file from sorted entries. `bbolt` describes the format.

Each tree grows from its leaves up, so memory holds one unfinished page for each level. The file has no free pages, and
no freelist. bbolt rebuilds that when it opens the file, as it does for every database of etcd.
"""

import struct
from collections.abc import Iterable, Sequence
from typing import BinaryIO, Final

from etcd_operator.core.snapshot.bbolt import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    BUCKET_ENTRY,
    BUCKET_HEADER,
    LEAF_ELEMENT,
    LEAF_PAGE,
    MAGIC_AND_VERSION,
    META,
    META_PAGES,
    PAGE_HEADER,
    fnv1a,
)

_META_PAGE: Final = 4
_NO_FREELIST: Final = 2**64 - 1
#: bbolt panics when it rebalances a branch with one child. It also gives each leaf two entries, even large ones.
_MIN_ELEMENTS: Final = 2


def bucket_bytes(entry_sizes: Iterable[int], *, max_key_bytes: int, page_bytes: int) -> int:
    """Return an upper bound for the size of a bucket. The size of an entry is that of its key and its value."""
    leaves, leaf_pages = 1, 0
    count, used_bytes = 0, PAGE_HEADER.size
    for size_bytes in entry_sizes:
        if count >= _MIN_ELEMENTS and used_bytes + LEAF_ELEMENT.size + size_bytes > page_bytes:
            leaves += 1
            leaf_pages += _divide_up(used_bytes, page_bytes)
            count, used_bytes = 0, PAGE_HEADER.size
        count += 1
        used_bytes += LEAF_ELEMENT.size + size_bytes
    pages = leaf_pages + _divide_up(used_bytes, page_bytes)
    child_bytes = BRANCH_ELEMENT.size + max_key_bytes
    fan_out = max((page_bytes - PAGE_HEADER.size) // child_bytes, _MIN_ELEMENTS)
    branch_pages = _divide_up(PAGE_HEADER.size + fan_out * child_bytes, page_bytes)
    nodes = leaves
    while nodes > 1:
        nodes = _divide_up(nodes, fan_out)
        pages += (nodes + 1) * branch_pages  # The last branch of a level can have one more child than fits.
    return pages * page_bytes


def _divide_up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)


class _Pages:
    """Appends pages to the file."""

    def __init__(self, file: BinaryIO, page_bytes: int) -> None:
        self.page_bytes = page_bytes
        self.count = META_PAGES
        self._file = file
        file.write(bytes(META_PAGES * page_bytes))

    def append(self, flags: int, elements: Sequence[bytes], content: Sequence[bytes]) -> int:
        """Write a page with as many overflow pages as it needs, and return its ID."""
        body = b"".join((*elements, *content))
        pages = _divide_up(PAGE_HEADER.size + len(body), self.page_bytes)
        page_id = self.count
        header = PAGE_HEADER.pack(page_id, flags, len(elements), pages - 1)
        self._file.write((header + body).ljust(pages * self.page_bytes, b"\0"))
        self.count += pages
        return page_id


class BucketWriter:
    """Builds the tree of one bucket. Create it with `DatabaseWriter.create_bucket`."""

    def __init__(self, pages: _Pages, entry_flags: int = 0) -> None:
        self._pages = pages
        self._entry_flags = entry_flags
        self._entries: list[tuple[bytes, bytes]] = []
        self._leaf_bytes = PAGE_HEADER.size
        #: For each level above the leaves, the first key and the ID of the pages that have no parent yet.
        self._children: list[list[tuple[bytes, int]]] = []
        self._branch_bytes: list[int] = []

    def add(self, key: bytes, value: bytes) -> None:
        """Append an entry. Raises `ValueError` unless its key follows the previous one."""
        if key <= (self._entries[-1][0] if self._entries else b""):
            raise ValueError("the keys of a bucket must be added in order")
        size_bytes = LEAF_ELEMENT.size + len(key) + len(value)
        if len(self._entries) >= _MIN_ELEMENTS and self._leaf_bytes + size_bytes > self._pages.page_bytes:
            self._write_leaf()
        self._entries.append((key, value))
        self._leaf_bytes += size_bytes

    def finish(self) -> int:
        """Write the remaining pages, and return the ID of the root."""
        self._write_leaf()
        level = 0
        while len(self._children[level]) > 1:
            self._write_branch(level, len(self._children[level]))
            level += 1
        return self._children[level][0][1]

    def _write_leaf(self) -> None:
        entries = self._entries
        elements: list[bytes] = []
        content: list[bytes] = []
        position = LEAF_ELEMENT.size * len(entries)
        for key, value in entries:
            elements.append(LEAF_ELEMENT.pack(self._entry_flags, position, len(key), len(value)))
            content += (key, value)
            position += len(key) + len(value) - LEAF_ELEMENT.size
        self._entries = []
        self._leaf_bytes = PAGE_HEADER.size
        self._add_child(0, entries[0][0] if entries else b"", self._pages.append(LEAF_PAGE, elements, content))

    def _add_child(self, level: int, key: bytes, page_id: int) -> None:
        if level == len(self._children):
            self._children.append([])
            self._branch_bytes.append(PAGE_HEADER.size)
        children = self._children[level]
        was_full = self._branch_bytes[level] > self._pages.page_bytes
        children.append((key, page_id))
        self._branch_bytes[level] += BRANCH_ELEMENT.size + len(key)
        # Two children stay behind, because the level may end with them.
        if was_full and len(children) >= 2 * _MIN_ELEMENTS:
            self._write_branch(level, len(children) - _MIN_ELEMENTS)

    def _write_branch(self, level: int, count: int) -> None:
        children, elements = self._children[level][:count], []
        del self._children[level][:count]
        position = BRANCH_ELEMENT.size * count
        for key, page_id in children:
            elements.append(BRANCH_ELEMENT.pack(position, len(key), page_id))
            position += len(key) - BRANCH_ELEMENT.size
            self._branch_bytes[level] -= BRANCH_ELEMENT.size + len(key)
        keys = [key for key, _ in children]
        self._add_child(level + 1, keys[0], self._pages.append(BRANCH_PAGE, elements, keys))


class DatabaseWriter:
    """Writes to an empty, seekable file. The same calls always give the same bytes."""

    def __init__(self, file: BinaryIO, *, page_bytes: int) -> None:
        self._file = file
        self._pages = _Pages(file, page_bytes)
        self._buckets: dict[bytes, BucketWriter] = {}

    def create_bucket(self, name: bytes) -> BucketWriter:
        """Start a bucket. Several can be filled at once."""
        self._buckets[name] = BucketWriter(self._pages)
        return self._buckets[name]

    def finish(self) -> None:
        """Complete all buckets, and write the meta pages."""
        root = BucketWriter(self._pages, BUCKET_ENTRY)
        for name in sorted(self._buckets):
            root.add(name, BUCKET_HEADER.pack(self._buckets[name].finish(), 0))
        root_page = root.finish()
        self._file.seek(0)
        for page_id in range(META_PAGES):
            self._file.write(PAGE_HEADER.pack(page_id, _META_PAGE, 0, 0) + self._meta(root_page, transaction=page_id))
            self._file.seek((page_id + 1) * self._pages.page_bytes)

    def _meta(self, root_page: int, *, transaction: int) -> bytes:
        magic, version = struct.unpack("<II", MAGIC_AND_VERSION)
        pages = self._pages
        fields = (magic, version, pages.page_bytes, 0, root_page, 0, _NO_FREELIST, pages.count, transaction)
        return META.pack(*fields, fnv1a(META.pack(*fields, 0)[:-8]))
