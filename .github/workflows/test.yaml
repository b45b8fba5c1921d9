name: Test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
  - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  pytest:
    name: pytest (Python ${{ matrix.python }})
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    strategy:
      matrix:
        python: ["3.11", "3.13"]
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: actions/setup-python@v6
      with:
        python-version: ${{ matrix.python }}
    - run: pip install -c constraints.txt -e '.[dev]'
    - run: pytest

  test:
    name: hack/test
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    env:
      # Weekly and manual runs include the slow tests.
      TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'all' || '' }}
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - name: Install prerequisites
      run: sudo apt-get update && sudo apt-get install --yes python3-venv debian-archive-keyring
    - name: Run the tests as root, which the local cluster requires
      run: sudo hack/test --no-skip ${TIER:+"$TIER"}

  kind:
    name: hack/test kind
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    # Without root, the tests cannot fall back to stand-in images.
    - run: hack/test kind

  platforms:
    name: hack/test platforms
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - name: Install prerequisites
      run: sudo apt-get update && sudo apt-get install --yes python3-venv debian-archive-keyring
    - run: sudo hack/test --no-skip platforms
