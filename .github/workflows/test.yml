name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: [test, test-integration, site]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # the compatibility tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v7
        id: python
        with:
          python-version-file: .python-version
      - run: sudo git config --system safe.directory "$PWD"
      # As root, make installs the components. sudo drops CI=true, so the tests that need cgroup v1 are skipped and named.
      - run: sudo make ${{ matrix.target }} PYTHON=${{ steps.python.outputs.python-path }}
