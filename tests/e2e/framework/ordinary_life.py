"""Random ordinary use of a Kubernetes cluster, then an accident, and the check that undoing it harmed nothing."""

import json
import random
import re
import time
from itertools import product

from e2e.framework.backups import pass_a_moment
from e2e.framework.cluster import Manifest
from e2e.framework.tenant import Tenant
from localcluster import versions

#: Each run of a Job appends a line to a file in this directory of the node.
_RUNS = "/var/lib/ordinary-life"
#: The PersistentVolume controller looks at every volume this often, and no event shows that it has found nothing to do.
_RESYNC_SECONDS = 15
#: What controllers create again, with another UID.
_GENERATED = ("Pod", "ReplicaSet", "Endpoints", "EndpointSlice")
_CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
#: Eight consecutive seeds cover each accident, with the recording and with an old backup.
_CASES = tuple(product(("namespace", "deployment", "crd", "configmap"), (False, True)))

#: By kind, namespace and name: the UID, and the restarts of a pod's containers.
Inventory = dict[tuple[str, str, str], tuple[str, int]]


class OrdinaryLife:
    """An application in the namespace `shop`, and another that no accident hits. Call the public methods in order."""

    def __init__(self, tenant: Tenant, node: str, seed: int) -> None:
        self._tenant, self._node, self._cluster = tenant, node, tenant.cluster()
        self._random = random.Random(seed)
        self._accident, self.is_recorded = _CASES[seed % len(_CASES)]
        self.shop, self._neighbor = f"shop-{seed}", f"neighbor-{seed}"
        self._group = f"seed-{seed}.example.com"
        self._crd = f"gadgets.{self._group}"
        self._disks: list[str] = []
        self._is_crd_upgraded = False

    def begin(self) -> None:
        self._define_gadgets("v1beta1")
        for namespace in (self.shop, self._neighbor):
            self._cluster.kubectl("create", "namespace", namespace)
            self._cluster.apply(*_application(self._group), namespace=namespace)
        self._cluster.apply(*_stateful_part(self.shop), namespace=self.shop)
        # As under an operator, these workloads have an owner as well as dependents.
        owner = {"apiVersion": "v1", "kind": "ServiceAccount", "name": "owner"}
        owner["uid"] = self._kubectl("create", "serviceaccount", "owner", "-o", "jsonpath={.metadata.uid}")
        patch = json.dumps({"metadata": {"ownerReferences": [owner]}})
        self._kubectl("patch", "deployment/kept", "statefulset/owned", "-p", patch)
        self._settle()
        self._kubectl("wait", "job/fill", "--for=condition=Complete", "--timeout=2m")
        self._retain("kept")
        self._kubectl("exec", "owned-0", "--", "sh", "-c", "echo data > /data/file")
        self._retain("data-owned-0")
        self._backed_up = self._inventory()

    def go_on(self, *, with_moment: bool = False) -> None:
        """With `with_moment`, also set `moment` to a random time for `check_return`."""
        actions = [self._roll_out, self._drain, self._revoke, self._move_disk, self._upgrade_crd, self._add_settings]
        chosen = self._random.sample(actions, self._random.randint(4, len(actions)))
        if with_moment:
            chosen.insert(self._random.randint(0, len(chosen)), self._note_moment)
            chosen.append(self._add_namespace)
        for action in chosen:
            print(action.__name__)
            action()
        self._shell(f"touch {_RUNS}/{self.shop}.go")
        self._kubectl("wait", "job/billing", "--for=condition=Complete", "--timeout=2m")
        self._settle()

    def have_accident(self) -> list[str]:
        """Delete something, and return the arguments that name it."""
        self._before, self._runs = self._inventory(), self._shell(f"cat {_RUNS}/{self.shop}")
        names = {"namespace": self.shop, "deployment": "web", "crd": self._crd, "configmap": "settings"}
        victim = f"{self._accident}/{names[self._accident]}"
        cascade = self._random.choice(["foreground", "background"])
        self._kubectl("delete", victim, f"--cascade={cascade}")
        if self._accident == "deployment":
            self._kubectl("wait", "pods", "-l", "app=web", "--for=delete", "--timeout=2m")
        self._cluster.wait_for(
            lambda volumes: not any(map(_is_being_erased, volumes.values())),
            "persistentvolumes",
            None,
            what="erased disks",
            timeout=120,
        )
        self._survivors = self._inventory()
        return [victim] if self._accident in ("namespace", "crd") else [victim, f"--kube-namespace={self.shop}"]

    def check(self, preview: str) -> None:
        self._wait_for_controllers()
        time.sleep(_RESYNC_SECONDS)
        self._settle()
        after = self._inventory()
        assert self._survivors.items() - after.items() == set(), "something was deleted or restarted"
        assert self._shell(f"cat {_RUNS}/{self.shop}") == self._runs, "a Job ran again"
        assert [self._shell(f"cat {disk}/file") for disk in self._disks] == ["data\n"] * len(self._disks)
        assert self._kubectl("exec", "owned-0", "--", "cat", "/data/file") == "data\n"
        assert self._kubectl("get", "pvc/data-owned-0", "-o", "jsonpath={.metadata.ownerReferences[*].name}") == "owned"

        lost = {key for key, identity in self._before.items() if after.get(key) != identity and not _is_generated(*key)}
        assert {key for key in lost if not self._is_expected_loss(*key)} == set()
        added = {key for key in after.keys() - self._before.keys() if not _is_generated(*key)}
        for kind, namespace, name in added:
            if kind == "PersistentVolume":
                assert (kind, namespace, name) not in self._backed_up, "the old volume of a disk has returned"
            else:
                # An old backup cannot tell a revocation from the accident, but its preview must show it.
                assert (self.is_recorded, self._accident, namespace, name) == (False, "namespace", self.shop, "revoked")
                assert re.search(
                    rf"^  {kind.lower()}[a-z0-9.]*/{name} in namespace {namespace}$", preview, re.MULTILINE
                )

    def check_return(self) -> None:
        """Check the cluster after all its data has returned to `moment`, and the controllers have started again."""
        self._wait_for_controllers()
        time.sleep(2 * _RESYNC_SECONDS)
        self._settle()
        uids = {key: uid for key, (uid, _) in self._inventory().items()}
        # The controller replaces an EndpointSlice when the addresses of the restarted pods change.
        lost = {key for key, (uid, _) in self._at_moment.items() if uids.get(key) != uid and key[0] != "EndpointSlice"}
        assert lost == set()
        objects = self._list_everything()
        namespaces = {item["metadata"]["name"] for item in objects if item["kind"] == "Namespace"}
        assert f"{self.shop}-later" not in namespaces
        homeless = [item for item in objects if item["metadata"].get("namespace", "default") not in namespaces]
        assert [(item["kind"], item["metadata"]["name"]) for item in homeless] == []

    def end(self) -> None:
        self._kubectl("delete", f"namespace/{self.shop}", f"namespace/{self._neighbor}", f"crd/{self._crd}")

    def _is_expected_loss(self, kind: str, namespace: str, name: str) -> bool:
        if self._accident != "namespace":
            return False
        if kind == "PersistentVolume" or name in ("archive", "data-db-0"):
            return True  # The accident has erased these disks.
        return not self.is_recorded and (name in ("billing", "later") or (kind == "Gadget" and self._is_crd_upgraded))

    # --- Ordinary life

    def _roll_out(self) -> None:
        self._kubectl("set", "env", "deployment/web", "VERSION=2")

    def _drain(self) -> None:
        for namespace in (self.shop, self._neighbor):
            self._kubectl("delete", "pods", "-l", "app in (web,db,kept)", "-n", namespace)

    def _revoke(self) -> None:
        for namespace in (self.shop, self._neighbor):
            self._kubectl("delete", "rolebinding/revoked", "secret/revoked", "-n", namespace)

    def _add_settings(self) -> None:
        self._kubectl("create", "configmap", "later")

    def _add_namespace(self) -> None:
        self._cluster.kubectl("create", "namespace", f"{self.shop}-later")
        self._cluster.apply(_workload("Deployment", "web", replicas=0), namespace=f"{self.shop}-later")

    def _note_moment(self) -> None:
        self._settle()
        self._at_moment = self._inventory()
        self.moment = pass_a_moment()

    def _move_disk(self) -> None:
        volume = self._retain("archive")
        self._kubectl("delete", "pods", "-l", "app=fill")
        self._kubectl("delete", "pvc/archive", f"pv/{volume['metadata']['name']}")
        spec = {field: value for field, value in volume["spec"].items() if field != "claimRef"}
        claim = _object("PersistentVolumeClaim", "moved", spec={**_CLAIM, "volumeName": self._neighbor})
        self._cluster.apply(_object("PersistentVolume", self._neighbor, spec=spec), claim, namespace=self._neighbor)

    def _upgrade_crd(self) -> None:
        self._define_gadgets("v1beta1", "v1")
        time.sleep(2)  # Nothing shows when the API server has begun to store the new version.
        self._cluster.kubectl("annotate", self._crd, "--all", "--all-namespaces", "migrated=true")
        status = json.dumps({"status": {"storedVersions": ["v1"]}})
        self._kubectl("patch", "crd", self._crd, "--subresource=status", "--type=merge", "-p", status)
        self._define_gadgets("v1")
        self._is_crd_upgraded = True

    # --- The cluster

    def _kubectl(self, *arguments: str) -> str:
        return self._cluster.kubectl("-n", self.shop, *arguments, timeout=240)

    def _shell(self, command: str) -> str:
        result = self._tenant.local.exec(self._node, ["sh", "-c", command])
        assert result.returncode == 0, result
        return str(result.stdout)

    def _retain(self, claim: str) -> Manifest:
        """Keep the claim's disk, which must survive from now on, and return its volume."""
        name = self._kubectl("get", "pvc", claim, "-o", "jsonpath={.spec.volumeName}")
        patch = json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        volume: Manifest = json.loads(self._kubectl("patch", "pv", name, "-p", patch, "-o", "json"))
        self._disks.append((volume["spec"].get("hostPath") or volume["spec"]["local"])["path"])
        return volume

    def _define_gadgets(self, *names: str) -> None:
        schema = {"openAPIV3Schema": {"type": "object"}}
        served = [{"name": name, "served": True, "storage": name == names[-1], "schema": schema} for name in names]
        spec = {"group": self._group, "scope": "Namespaced", "names": {"plural": "gadgets", "kind": "Gadget"}}
        self._cluster.apply(
            _object("CustomResourceDefinition", self._crd, "apiextensions.k8s.io/v1", spec=spec | {"versions": served})
        )
        self._cluster.wait_until_established(self._crd)

    def _wait_for_controllers(self) -> None:
        """Until they have restarted, a restored status looks healthy. The kubelet's backoff can take five minutes."""
        self._cluster.kubectl("create", "deployment", self.shop, "--image=none", "--replicas=0", "-n", "default")
        observed = "--for=jsonpath={.status.observedGeneration}"
        self._cluster.kubectl("wait", f"deployment/{self.shop}", "-n", "default", observed, "--timeout=6m", timeout=370)

    def _settle(self) -> None:
        for namespace in (self.shop, self._neighbor):
            self._kubectl("rollout", "status", "deployments,statefulsets", "-n", namespace, "--timeout=3m")
            self._cluster.wait_for(
                lambda pods: not any("deletionTimestamp" in pod["metadata"] for pod in pods.values()),
                "pods",
                namespace,
                what="the end of old pods",
                timeout=120,
            )

    def _list_everything(self) -> list[Manifest]:
        """List every resource, which fails if an object is unreadable."""
        resources = self._kubectl("api-resources", "--verbs=watch", "-o", "name").split()
        return list(json.loads(self._kubectl("get", ",".join(resources), "--all-namespaces", "-o", "json"))["items"])

    def _inventory(self) -> Inventory:
        """Return the objects of both applications."""
        inventory = {}
        for item in self._list_everything():
            kind, metadata = item["kind"], item["metadata"]
            namespace = (item["spec"].get("claimRef", {}) if kind == "PersistentVolume" else metadata).get("namespace")
            if kind != "Event" and (namespace or metadata["name"]) in (self.shop, self._neighbor, self._crd):
                restarts = sum(status["restartCount"] for status in item.get("status", {}).get("containerStatuses", ()))
                inventory[kind, metadata.get("namespace", ""), metadata["name"]] = metadata["uid"], restarts
        return inventory


def _is_generated(kind: str, _namespace: str, name: str) -> bool:
    """A StatefulSet with an owner returns before its revisions, so its controller can create one first."""
    return kind in _GENERATED or (kind == "ControllerRevision" and name.startswith("owned-"))


def _is_being_erased(volume: Manifest) -> bool:
    return (volume["status"]["phase"], volume["spec"]["persistentVolumeReclaimPolicy"]) == ("Released", "Delete")


def _object(kind: str, name: str, version: str = "v1", **fields: object) -> Manifest:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def _template(name: str, script: str, *claims: str, **spec: object) -> Manifest:
    mounts = [{"name": volume, "mountPath": f"/{volume}"} for volume in ("runs", *claims)]
    container = {
        "name": name,
        "image": versions.BUSYBOX_IMAGE,
        "command": ["sh", "-ec", script],
        "volumeMounts": mounts,
    }
    container["envFrom"] = [{"secretRef": {"name": "token"}}, {"configMapRef": {"name": "settings"}}]
    volumes: list[Manifest] = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims]
    volumes.append({"name": "runs", "hostPath": {"path": _RUNS, "type": "DirectoryOrCreate"}})
    pod = {"containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": 1, **spec}
    return {"metadata": {"labels": {"app": name}}, "spec": pod}


def _workload(kind: str, name: str, *claims: str, **spec: object) -> Manifest:
    template = _template(name, "sleep 9999", *claims)
    return _object(
        kind, name, "apps/v1", spec={"selector": {"matchLabels": {"app": name}}, "template": template, **spec}
    )


def _application(group: str) -> list[Manifest]:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "admin"}
    return [
        _object("ConfigMap", "settings"),
        _object("Secret", "token"),
        _object("Secret", "revoked"),
        _object(
            "RoleBinding",
            "revoked",
            "rbac.authorization.k8s.io/v1",
            roleRef=role,
            subjects=[{"kind": "User", "name": "a"}],
        ),
        _object("Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]}),
        _object("Gadget", "a", f"{group}/v1beta1"),
        _workload("Deployment", "web", replicas=2),
    ]


def _stateful_part(namespace: str) -> list[Manifest]:
    """The Job billing is still running at the time of the backup."""

    def job(name: str, script: str, *claims: str) -> Manifest:
        template = _template(name, f"echo {name} >> /runs/{namespace}; {script}", *claims, restartPolicy="Never")
        return _object("Job", name, "batch/v1", spec={"template": template})

    return [
        *(_object("PersistentVolumeClaim", name, spec=_CLAIM) for name in ("kept", "archive")),
        _workload("Deployment", "kept", "kept"),
        _workload("StatefulSet", "db", "data", volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": _CLAIM}]),
        _workload(
            "StatefulSet",
            "owned",
            "data",
            volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": _CLAIM}],
            persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"},
        ),
        job("fill", "echo data > /kept/file; echo data > /archive/file", "kept", "archive"),
        job("billing", f"until [ -e /runs/{namespace}.go ]; do sleep 1; done"),
    ]
