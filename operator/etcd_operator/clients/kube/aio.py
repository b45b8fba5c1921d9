"""Imports `kubernetes.aio` without loading the synchronous client.

`kubernetes/__init__.py` imports the synchronous client and its HTTP, OAuth and WebSocket libraries, which would waste
7 MiB of memory. Unless the package is already imported, this module registers it without running its `__init__`.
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
