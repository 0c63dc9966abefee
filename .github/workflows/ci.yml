name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The release workflow tests the tagged commit.
  workflow_call:
  # These two events run `make test-full`.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 360 || 60 }}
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
          apt-get install --yes --no-install-recommends make git ca-certificates libatomic1
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v7
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      # Provides the C23 compilers for the CNI relay.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
      - if: ${{ !cancelled() && (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') }}
        run: make test-full
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-logs
          path: test-logs
