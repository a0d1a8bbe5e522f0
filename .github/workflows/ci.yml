# Hosted CI: the gate with the project's toolchains, and with those of a bare Debian 12 and 13 (docs/internals/testing.md).
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: latest, image: "gcc:16" }
          - { name: debian-12, image: "debian:12" }
          - { name: debian-13, image: "debian:13" }
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: ${{ matrix.image }}
      # Docker's seccomp profile refuses io_uring. The gate keeps its stores in /dev/shm, and runs programs from there.
      options: --init --security-opt seccomp=unconfined --ulimit memlock=-1 --tmpfs /dev/shm:exec,size=5g
    steps:
      - name: Install git
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - if: matrix.name == 'latest'
        uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - if: matrix.name == 'latest'
        uses: actions/setup-node@v7
        with:
          node-version: "26"
      # actions/setup-python has no builds for Debian, on which the image of GCC is based.
      - if: matrix.name == 'latest'
        name: Install Python
        run: |
          apt-get install -y -q --no-install-recommends python3-venv
          python3 -m venv /opt/uv
          /opt/uv/bin/pip install -q uv
          /opt/uv/bin/uv python install 3.15
          dirname "$(/opt/uv/bin/uv python find --managed-python 3.15)" >>"$GITHUB_PATH"
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.name }}
          path: build-logs
