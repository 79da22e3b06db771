name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The container denies io_uring and mounts. The tests that need them are skipped, and the summary names them. Any skip that
    # Tests/EndToEnd/harness/skips.py does not list fails, because GitHub sets CI=true.
    container:
      image: swift:6.3-bookworm
      # --init reaps the orphans of killed processes. Some tests keep their files in /dev/shm, which has only 64 MiB by default.
      options: --init --shm-size=2g
    steps:
      # `make test` installs the other packages.
      - name: Install make
        run: apt-get update -qq && apt-get install -y -qq --no-install-recommends make
      # A shallow clone suffices: only `make test-full` builds an earlier release from the history.
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The workspace belongs to the runner's user, and the build reads the commit as root.
      - name: Trust the checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make lint
      - run: make test
      - name: Check for compiler warnings
        run: .ci/warnings .build-logs
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs
          path: .build-logs
          include-hidden-files: true
