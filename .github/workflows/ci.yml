name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests install Debian packages and create namespaces, mounts and cgroups.
    container:
      image: debian:12
      options: --privileged --init --cgroupns=host
      volumes:
        # The container's root is an overlay, which cannot hold the overlays that the tests mount.
        - /tmp
        - /lib/modules:/lib/modules:ro
    steps:
      - name: Install prerequisites
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends make git nodejs npm ca-certificates
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: test-logs
