# A tag vVERSION publishes the files of "./dev package" as a release (docs/internals/platforms.md).
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  package:
    strategy:
      matrix:
        # The build runs the server for its profile, so it cannot cross-compile.
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        part: [debian, standalone]
        include:
          - { part: debian, image: "debian:12" }
          - { part: standalone, image: "debian:13" }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container:
      image: ${{ matrix.image }}
      # Docker's seccomp profile refuses io_uring, which the profile would then lack.
      options: --init --security-opt seccomp=unconfined --ulimit memlock=-1
    steps:
      - name: Install git
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - if: matrix.part == 'standalone'
        uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      # With it, ./dev installs GCC 16.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          generate-run-shell: false
      - run: ./dev package ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.part }}-${{ matrix.runner }}
          path: build/package
          if-no-files-found: error

  publish:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: parts
      - name: Join the parts
        run: |
          mkdir release
          for part in parts/*; do
            (cd "$part" && sha256sum --strict -c SHA256SUMS && rm SHA256SUMS && cp -- * ../../release)
          done
          cd release
          test -f "ringbus-${GITHUB_REF_NAME#v}.tar.gz" || { echo "The tag does not name the version in meson.build."; exit 1; }
          sums=$(sha256sum -- *)
          echo "$sums" >SHA256SUMS
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "ringbus ${GITHUB_REF_NAME#v}" \
            --notes "README.md says how to install these files, and CHANGELOG.md what an upgrade asks of you." release/*
