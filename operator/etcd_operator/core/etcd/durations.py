"""How much longer an operation may take because of the size of the database."""

from datetime import timedelta

#: The lowest expected rate at which a member sends, loads or hashes its database.
MIN_BYTES_PER_SECOND = 4 * 2**20


def time_for_data(size_bytes: int) -> timedelta:
    """Return the time to add to the limit for an empty database. It is one minute for each full 240 MiB.

    Whole minutes keep a deadline in the status from changing with every write. The size is capped, because it comes
    from a server or a store.
    """
    return timedelta(minutes=min(size_bytes, 2**40) // (60 * MIN_BYTES_PER_SECOND))
