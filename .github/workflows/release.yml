name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      command: make check test-all

  packages:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the changelog begins at the last tag
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - name: Compare the tag with the source
        run: test "$GITHUB_REF_NAME" = "v$(make -s version)"
      - run: make packages
      - run: make packages-test
      - name: Draft the release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes bin/packages/*
        env:
          GH_TOKEN: ${{ github.token }}
