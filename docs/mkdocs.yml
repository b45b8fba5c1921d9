# Preview the site with `make docs`.
site_name: external-etcd-operator
site_description: A Kubernetes operator that runs etcd clusters
docs_dir: content
site_dir: ../build/site
extra_css: [stylesheets/extra.css]
hooks: [../hack/devtools/docs/hook.py]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # Use system fonts, so that the site needs no network.
  icon:
    logo: material/database-sync
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

markdown_extensions:
  - admonition
  - attr_list
  - pymdownx.details
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: {permalink: true, toc_depth: 3}

nav:
  - Home:
      - Overview: index.md
      - getting-started.md
      - concepts/backup-and-recovery.md
      - how-to/run-demo.md
      - reference/limitations.md
      - reference/compatibility.md
      - reference/sizing.md
      - benchmarks.md
  - How-to guides:
      - Common tasks:
          - how-to/production-cluster.md
          - how-to/bind-hosted.md
          - how-to/back-up.md
          - how-to/back-up-unmanaged.md
          - how-to/restore.md
          - how-to/recover-disaster.md
          - how-to/test-disaster-recovery.md
          - how-to/upgrade-etcd.md
          - how-to/migrate.md
      - Install:
          - how-to/install.md
          - how-to/install-plugin.md
          - how-to/monitoring.md
          - how-to/upgrade-operator.md
          - how-to/uninstall.md
      - Run a cluster:
          - how-to/customize-pods.md
          - how-to/gitops.md
          - how-to/change-configuration.md
          - how-to/expand-storage.md
          - how-to/replace-member.md
          - how-to/free-space.md
          - how-to/hibernate.md
          - how-to/delete-cluster.md
      - Access and security:
          - how-to/use-etcdctl.md
          - how-to/connect-application.md
          - how-to/expose.md
          - how-to/network-policies.md
          - how-to/restrict-users.md
          - how-to/enable-authentication.md
          - how-to/cert-manager.md
          - how-to/rotate-ca.md
      - Backup and recovery:
          - how-to/encrypt-backups.md
          - how-to/point-in-time-recovery.md
          - how-to/history.md
          - how-to/undelete.md
          - how-to/import-snapshot.md
          - how-to/restore-unmanaged.md
          - how-to/recover-quorum.md
      - API servers:
          - how-to/external-etcd.md
          - how-to/separate-events.md
          - how-to/recover-kubeadm.md
  - Troubleshooting:
      - troubleshooting/index.md
      - troubleshooting/cluster.md
      - troubleshooting/backup.md
      - troubleshooting/schedule.md
      - troubleshooting/restore.md
      - troubleshooting/binding.md
      - troubleshooting/migration.md
      - troubleshooting/unmanaged.md
      - troubleshooting/alerts.md
  - Concepts:
      - concepts/quorum.md
      - concepts/topology.md
      - concepts/data-safety.md
      - concepts/migration.md
      - concepts/tls.md
      - concepts/status.md
  - Reference:
      - reference/glossary.md
      - API:
          - reference/etcdcluster.md
          - reference/etcdbackup.md
          - reference/etcdbackupschedule.md
          - reference/etcdrestore.md
          - reference/etcdkeyrestore.md
          - reference/etcdmigration.md
          - reference/apiserverbinding.md
          - reference/unmanagedetcd.md
          - reference/annotations.md
          - reference/input-limits.md
      - Operator and tools:
          - reference/cli.md
          - reference/chart.md
          - reference/settings.md
          - reference/metrics.md
          - reference/permissions.md
      - Behavior:
          - reference/gates.md
          - reference/waits.md
          - reference/objects.md
          - reference/pod-settings.md
          - reference/backups.md
          - reference/restores.md
          - reference/store-format.md
          - reference/bindings.md
          - reference/access-control.md
