# Builds and publishes the release of a tag such as v0.2.0. See docs/releasing.md.
# `just release-steps` runs its shell steps without publishing.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  notes:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: node/packaging/notes.sh "${GITHUB_REF_NAME#v}" >notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md

  linux:
    needs: notes
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The programs need the C library that they were linked with, or a newer one. Debian 12 has 2.36.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The build asks git for the commit, and git refuses a checkout of another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo install cargo-deb --version 3.8.0 --locked
      - run: node/packaging/pgo.sh
      - run: node/packaging/archive.sh target/pgo/meridian
      - run: node/packaging/deb.sh target/pgo/meridian
      - run: cp target/packaging/meridian.deb "target/packaging/meridian_${GITHUB_REF_NAME#v}_$(dpkg --print-architecture).deb"
      - uses: actions/upload-artifact@v7
        with:
          name: files-${{ matrix.runner }}
          path: |
            target/packaging/meridian-*.tar.gz
            target/packaging/meridian_*.deb

  macos:
    needs: notes
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default "$(cat .ci/rust-version)"
      - run: node/packaging/archive.sh
      - uses: actions/upload-artifact@v7
        with:
          name: files-${{ matrix.runner }}
          path: target/packaging/meridian-*.tar.gz

  # Tries the package without a checkout, as the manual tells a team to.
  chaos:
    needs: linux
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: files-${{ matrix.runner }}
      - run: sudo apt-get update && sudo apt-get install --yes --install-recommends ./meridian_*.deb
      - run: sudo meridian-chaos run --scenario ci --report report
      - name: Summary
        if: always()
        run: cat report/summary.md >>"$GITHUB_STEP_SUMMARY"

  image:
    needs: notes
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The image travels as a file, because the registry must get nothing before every job has passed.
      - run: |
          architecture=$(dpkg --print-architecture)
          docker build --file node/packaging/Dockerfile --build-arg BUILD=pgo --tag "meridian:$architecture" .
          docker run --rm "meridian:$architecture" --version
          docker save --output "$architecture.tar" "meridian:$architecture"
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.runner }}
          path: "*.tar"

  publish:
    needs: [macos, chaos, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - name: Push the image
        run: |
          # A registry takes only lowercase names.
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
              docker load --input "$architecture.tar"
              docker tag "meridian:$architecture" "$image-$architecture"
              docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq --raw-output .digest)
          printf '\nImage: %s@%s\n' "$image" "$digest" >>notes.md
      - name: Publish the files
        run: |
          files=(meridian-*.tar.gz meridian_*.deb)
          sha256sum "${files[@]}" >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md "${files[@]}" SHA256SUMS
