"""Decrypts the values that an API server has encrypted at rest with a local provider.

The formats are those of k8s.io/apiserver, pkg/storage/value/encrypt. A header names the provider and the key.
"""

import base64
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.objects import CBOR_MAGIC, ENCRYPTION_MAGIC, PROTOBUF_MAGIC

#: aescbc cannot tell a wrong key. One in 256 would give valid padding.
_OBJECT_STARTS: Final = (PROTOBUF_MAGIC, CBOR_MAGIC, b'{"')


def _decrypt_cbc(secret: bytes, data: bytes, _etcd_key: bytes) -> bytes:
    cipher, padding = Cipher(algorithms.AES(secret), modes.CBC(data[:16])).decryptor(), PKCS7(128).unpadder()
    return padding.update(cipher.update(data[16:]) + cipher.finalize()) + padding.finalize()


#: Each takes the secret, the value without its header, and the etcd key.
_PROVIDERS: Final[Mapping[str, Callable[[bytes, bytes, bytes], bytes]]] = {
    "aescbc": _decrypt_cbc,
    "aesgcm": lambda secret, data, etcd_key: AESGCM(secret).decrypt(data[:12], data[12:], etcd_key),
    "secretbox": lambda secret, data, _: SecretBox(secret).decrypt(data),
}


@dataclass(frozen=True, slots=True)
class ProviderKey:
    provider: str
    name: str
    secret: bytes = field(repr=False)


def parse_encryption_config(document: Any) -> list[ProviderKey]:
    """Return the keys of the local providers. Raises ValueError with a message that follows the file's name."""
    if not isinstance(document, dict) or document.get("kind") != "EncryptionConfiguration":
        raise ValueError("is not an EncryptionConfiguration. Pass the API server's --encryption-provider-config.")
    try:
        providers = [provider for item in document["resources"] for provider in item["providers"]]
        keys = [
            ProviderKey(name, str(key["name"]), base64.b64decode("".join(key["secret"].split()), validate=True))
            for provider in providers
            for name in _PROVIDERS
            for key in (provider.get(name) or {}).get("keys", ())
        ]
    except (LookupError, TypeError, AttributeError, ValueError):
        raise ValueError("has an invalid provider. Each key needs a name, and a secret in Base64.") from None
    if not keys:
        raise ValueError("has no key of aescbc, aesgcm or secretbox. To write out other values, use get -o raw.")
    return keys


def decrypt(keys: Sequence[ProviderKey], write: Write) -> Write:
    """Return the write with its plain value, or unchanged if no key fits. Several keys can have the same name."""
    for key in keys if write.value and write.value.startswith(ENCRYPTION_MAGIC) else ():
        header = ENCRYPTION_MAGIC + f"{key.provider}:v1:{key.name}:".encode()
        if write.value and write.value.startswith(header):
            with suppress(ValueError, InvalidTag, CryptoError):
                plain = _PROVIDERS[key.provider](key.secret, write.value.removeprefix(header), write.key)
                if plain.startswith(_OBJECT_STARTS):
                    return replace(write, value=plain)
    return write
