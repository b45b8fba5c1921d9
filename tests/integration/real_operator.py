"""Runs the unmodified operator from the checkout: `python -m integration.real_operator`."""

from etcd_operator.main import main

if __name__ == "__main__":
    main()
