"""The controller of UnmanagedEtcds. It only observes etcd, through a monitor pod."""
