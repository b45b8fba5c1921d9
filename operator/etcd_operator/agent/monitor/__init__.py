"""The program that monitors an UnmanagedEtcd."""
