# Hosted CI: the gate on both supported releases of Debian (docs/testing.md).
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
        debian: ["12", "13"]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:${{ matrix.debian }}
      # Docker's seccomp profile refuses io_uring. The gate keeps its stores in /dev/shm, and runs programs from there.
      options: --init --security-opt seccomp=unconfined --ulimit memlock=-1 --tmpfs /dev/shm:exec,size=5g
    steps:
      - name: Install git
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-debian-${{ matrix.debian }}
          path: build-logs
