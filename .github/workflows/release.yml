# Builds a release for a tag vX.Y.Z. docs/development/releasing.md lists the settings that it needs.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/long.yml

  build:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    environment: release
    container:
      # Packages are built on the oldest supported Debian. The tests need namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init
    env:
      QUORATE_URL: ${{ vars.QUORATE_URL }}
      QUORATE_KEY: ${{ vars.QUORATE_KEY }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag and the settings
        run: |
          : "${QUORATE_URL:?set this variable}" "${QUORATE_KEY:?set this variable}"
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Build and test the programs that the next step signs
        run: cargo xtask release --test
      - name: Sign
        env:
          SECRET_KEY: ${{ secrets.QUORATE_SECRET_KEY }}
        run: |
          printenv SECRET_KEY | gpg --batch --import
          unset SECRET_KEY
          cargo xtask release --url "$QUORATE_URL" --key "$QUORATE_KEY"
      - uses: actions/upload-artifact@v4
        with:
          name: publish
          path: target/publish

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: publish
      - run: >-
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes "See CHANGELOG.md."
          quorate-*.tar.gz quorate.gpg quorate.sources SHA256SUMS SHA256SUMS.asc
        env:
          GH_TOKEN: ${{ github.token }}
