name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The files need the libraries of the system that builds them, so this is the oldest supported one.
    container:
      image: swift:6.3-bookworm
      # `make image` tests the image under runc, which creates namespaces and mounts.
      options: --init --privileged
    steps:
      # The targets install the other packages.
      - name: Install make
        run: apt-get update -qq && apt-get install -y -qq --no-install-recommends make
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The workspace belongs to the runner's user, and the build reads the commit as root.
      - name: Trust the checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make deb image wheel
      - name: Collect the files and their checksums
        run: packaging/collect "$GITHUB_REF_NAME" .build-release
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: .build-release
          include-hidden-files: true
          if-no-files-found: error

  # Only this job may write to the repository, and it runs none of the repository's code.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Needletail ${GITHUB_REF_NAME#v}"
          --notes "Read the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md) before you upgrade."
          ./*
