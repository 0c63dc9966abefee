name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # The container image is built from Debian's packages, with Debian's keyring and mirrors.
    container: debian:12
    steps:
      - name: Install prerequisites
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends make git ca-certificates libatomic1
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v7
        with:
          # The package revision is the number of commits.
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
      - run: make release
        env:
          TAG: ${{ github.ref_name }}
          DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            dist/release
            dist/release-notes.md
          compression-level: 0
          if-no-files-found: error

  test:
    uses: ./.github/workflows/ci.yml

  # Only this job can write to the repository, and it runs no code from the repository or its dependencies.
  publish:
    needs: [build, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
        working-directory: release
      - run: gh release create "$TAG" --verify-tag --title "dcos-net ${TAG#v}" --notes-file release-notes.md release/*
        env:
          TAG: ${{ github.ref_name }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
