"""`kubectl etcd export`, which writes the certificates and configuration for a client to local files."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.api.migration import EtcdMigration
from kubectl_etcd import terminal
from kubectl_etcd.cluster import objects
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.errors import CommandError
from kubectl_etcd.files import check_target, private_file
from kubectl_etcd.model.arguments import Consumer
from kubectl_etcd.model.exports import build_export, choose_endpoints
from kubectl_etcd.model.formats import moment
from kubectl_etcd.model.members import names_of


def export_access(
    kubectl: Kubectl,
    name: str,
    consumer: Consumer,
    *,
    directory: Path,
    secret: str | None,
    endpoints: Sequence[str],
    cluster_name: str,
    overwrite: bool,
) -> None:
    cluster = objects.get(kubectl, EtcdCluster, name)
    secret = secret or names_of(cluster).client_access
    urls = choose_endpoints(cluster, consumer, endpoints)
    identity = objects.client_identity(kubectl, cluster, secret)
    export = build_export(consumer, urls, identity, directory=directory.absolute(), cluster_name=cluster_name)
    files = {directory / path: content for path, content in export.files.items()}
    # Check all files first, so that a new certificate never ends up next to an old key.
    for path in files:
        check_target(path, overwrite=overwrite)
    for path, content in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        with private_file(path, overwrite=overwrite) as file:
            file.write(content)
        print(f"Wrote {path}")
    print(export.instructions, flush=True)

    _warn_about_migrations(kubectl, name)
    if cluster.status.endpoints and cluster.status.endpoints.client in urls:
        terminal.note(f"Warning: {cluster.status.endpoints.client} is reachable only inside the Kubernetes cluster.")
    for certificate in cluster.status.certificates or ():
        if certificate.name == secret:
            expiry = moment(certificate.not_after, datetime.now(UTC))
            terminal.note(f"Warning: The exported certificate expires at {expiry}, and this copy is not renewed.")
            terminal.note("Export it again before then. For an API server, an ApiServerBinding can renew it instead.")


def _warn_about_migrations(kubectl: Kubectl, cluster: str) -> None:
    """Warn if the cluster must stay empty for a migration. Do nothing if the migrations cannot be listed."""
    with suppress(CommandError):
        for migration in objects.list_for(kubectl, EtcdMigration, cluster):
            if migration.status.opened_at is None:
                terminal.note(
                    f"Warning: EtcdMigration {migration.metadata.name} has not finished moving data to this cluster. "
                    "Clients that connect before then see no data, and their writes block the migration."
                )
