# Builds the files of a tag, and attaches them to a draft release, which a maintainer publishes.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: .ci/release "$GITHUB_REF_NAME"
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag
          --notes-file dist/release/release-notes.md dist/release/gramme-* dist/release/SHA256SUMS
