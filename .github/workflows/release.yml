# Builds and tests every package. For a tag, it also drafts a release, and publishes the image and the site.
# CONTRIBUTING.md has the owner's part.
name: release

on:
  push:
    tags: ["v*"]
  # A rehearsal on a branch, which publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  long:
    uses: ./.github/workflows/long.yml

  program:
    needs: long
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - name: The tag is the version of Cargo.toml
        if: github.ref_type == 'tag'
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: packages/build program
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.runner }}
          path: target/dist

  # The jar and the npm package bring the programs of all four platforms.
  libraries:
    needs: program
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: dist-*
          merge-multiple: true
          path: target/dist
      - run: packages/build libraries
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist

  test:
    needs: libraries
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/download-artifact@v5
        with:
          name: packages
          path: target/dist
      - name: Allow the user namespaces that `faultline test` needs
        if: runner.os == 'Linux'
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: tests/suites/packages/run target/dist

  image:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          name: packages
          path: target/dist
      - run: packages/build unpack
      - uses: docker/setup-buildx-action@v3
      - name: The image runs a scenario
        run: |
          docker buildx build --file packages/Containerfile --load --tag faultline target/packages/programs
          docker run --rm faultline run leader-power-loss
      - name: Publish it for both processors
        if: github.ref_type == 'tag'
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker buildx build --file packages/Containerfile --platform linux/amd64,linux/arm64 --push \
              --tag "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}" target/packages/programs

  site:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target wasm32-unknown-unknown
      - run: cargo rustc -p faultline-teach --lib --crate-type cdylib --profile web --target wasm32-unknown-unknown
      - run: cargo xtask-release site --out target/site
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/site

  publish:
    if: github.ref_type == 'tag'
    needs: [image, site]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      pages: write
      id-token: write
    environment: github-pages
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          name: packages
          path: target/dist
      - name: Draft the release, with the newest section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd target/dist && sha256sum -- * >../SHA256SUMS)
          awk '/^## / { sections++; next } sections == 1' CHANGELOG.md >target/notes.md
          gh release create "$GITHUB_REF_NAME" --draft --notes-file target/notes.md target/dist/* target/SHA256SUMS
      - uses: actions/deploy-pages@v4
