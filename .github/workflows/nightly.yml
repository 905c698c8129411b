name: nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: [race, load, versions, checks] # PARTS of the Makefile, except setup
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2 # for the newest servers
      - name: Allow the user namespaces that Chromium's sandbox needs
        if: matrix.part == 'race'
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make nightly PARTS=${{ matrix.part }}

  setup-matrix:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false # the setup is tested with empty caches
      - run: sudo env "PATH=$PATH" make nightly PARTS=setup # it uses chroot

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable # so that only the dependencies are reported, not an old standard library
          cache-dependency-path: "**/go.sum"
      - run: make govulncheck
