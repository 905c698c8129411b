name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        target: [test, race-quick]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: make lint
        if: matrix.target == 'test' # the tests reuse what the linters have compiled
      - run: make ${{ matrix.target }}

  containerized-redis:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      REDIS_URL: redis://worker@127.0.0.1:6379 # the user of deploy/redis/users.acl
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: "**/go.sum"
      - run: echo "REDIS_PASSWORD=$(openssl rand -hex 24)" >> "$GITHUB_ENV"
      - run: docker compose -f deploy/compose.yaml up --wait redis
      - run: go run ./cmd/temporal-redis doctor
      - run: make contract URL="$REDIS_URL"
      - run: docker compose -f deploy/compose.yaml logs redis
        if: failure()
