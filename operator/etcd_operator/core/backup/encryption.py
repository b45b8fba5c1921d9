"""Checks the keys of backups that are encrypted with the tool age.

In age's terms, an identity is a private key, and a recipient is a public key. No message contains an identity. No
message contains an invalid recipient either, because it could be a private key that was entered by mistake.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Self

import pyrage

from etcd_operator.core.backup.reasons import RestoreReason
from etcd_operator.core.problem import Problem, list_names

#: Limit for the identities in one Secret. The safety snapshot, which saves the current data before a restore, can be
#: encrypted for all of them. This value must therefore not exceed `api.encryption.MAX_RECIPIENTS`.
MAX_IDENTITIES = 32
_MAX_LISTED_RECIPIENTS = 3
_IDENTITY_LINE = re.compile(rb"^[ \t]*(AGE-SECRET-KEY-1[0-9A-Z]{58})[ \t\r]*$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class IdentitySecret:
    """The name of a Secret with identities, and their public keys."""

    name: str
    recipients: tuple[str, ...] = ()

    @classmethod
    def of(cls, name: str, identities: Iterable[pyrage.x25519.Identity]) -> Self:
        return cls(name, tuple(str(identity.to_public()) for identity in identities))


def parse_identities(files: Iterable[bytes]) -> list[pyrage.x25519.Identity]:
    """Return the valid identities in files from age-keygen. Read at most `MAX_IDENTITIES` + 1, to detect an excess."""
    lines = (match[1].decode() for content in files for match in _IDENTITY_LINE.finditer(content))
    identities = []
    for line in islice(lines, MAX_IDENTITIES + 1):
        with suppress(pyrage.IdentityError):
            identities.append(pyrage.x25519.Identity.from_str(line))
    return identities


def describe_invalid_recipient(recipients: Sequence[str]) -> str | None:
    """Name the first invalid entry of `spec.encryption.recipients`. The CRD cannot verify a key's checksum."""
    for index, recipient in enumerate(recipients):
        try:
            pyrage.x25519.Recipient.from_str(recipient)
        except pyrage.RecipientError:
            return (
                f"The key in spec.encryption.recipients[{index}] is not a valid age public key."
                " Copy it again from the output of `age-keygen -y FILE`."
            )
    return None


def identity_problem(backup: str, recipients: Sequence[str], secret: IdentitySecret | None) -> Problem | None:
    """Return why a backup cannot be decrypted, or None if no cause is known.

    Args:
        recipients: The backup's recipients. Empty if it is not encrypted, or if they are unknown.
        secret: The Secret that the user named, if any.
    """
    if secret is None:
        message = (
            f"Backup {backup} is encrypted for {list_names(recipients, limit=_MAX_LISTED_RECIPIENTS)}, and no private"
            " key was provided. Store the key in a Secret, and name it in spec.decryption.identityRef (for a new"
            " EtcdCluster, in spec.bootstrap.decryption.identityRef)."
        )
        return Problem(reason=RestoreReason.IDENTITY_INVALID, message=message) if recipients else None
    if not secret.recipients:
        message = (
            f"Secret {secret.name} does not exist in this namespace, or has no valid age private key."
            " Create it from the file that age-keygen wrote. A private key is a line that starts with AGE-SECRET-KEY-1."
        )
        return Problem(reason=RestoreReason.IDENTITY_INVALID, message=message)
    if len(secret.recipients) > MAX_IDENTITIES:
        message = f"Secret {secret.name} has more than {MAX_IDENTITIES} private keys. Remove those that are not needed."
        return Problem(reason=RestoreReason.IDENTITY_INVALID, message=message)
    if recipients and set(recipients).isdisjoint(secret.recipients):
        message = (
            f"No private key in Secret {secret.name} can decrypt backup {backup}. Add the matching key to the Secret,"
            " or restore from another backup."
            f" The backup is encrypted for {list_names(recipients, limit=_MAX_LISTED_RECIPIENTS)}."
        )
        return Problem(reason=RestoreReason.IDENTITY_INVALID, message=message)
    return None
