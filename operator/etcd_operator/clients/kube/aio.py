"""What the operator uses of `kubernetes.aio`, without the package's synchronous half.

`kubernetes/__init__.py` imports that half, with HTTP, OAuth and WebSocket libraries of its own, which take 7 MiB of the
operator's memory and would never be used. So the package stands in its place without what its `__init__` does; where
somebody has imported it as a whole already, nothing is changed.
"""

import importlib.util
import sys

if "kubernetes" not in sys.modules and (_package := importlib.util.find_spec("kubernetes")) is not None:
    sys.modules["kubernetes"] = importlib.util.module_from_spec(_package)

from kubernetes.aio.client.configuration import Configuration
from kubernetes.aio.client.rest import RESTClientObject, RESTResponse
from kubernetes.aio.config import ConfigException, load_incluster_config, load_kube_config

__all__ = [
    "ConfigException",
    "Configuration",
    "RESTClientObject",
    "RESTResponse",
    "load_incluster_config",
    "load_kube_config",
]
