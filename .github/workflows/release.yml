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
      - run: node/packaging/name.sh "$GITHUB_REPOSITORY"
      - run: node/packaging/notes.sh "${GITHUB_REF_NAME#v}" >notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md

  # Compiles each program once, for the archive, the package and the image.
  linux:
    needs: notes
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup default "$(cat .ci/rust-version)"
      # This comes before the build, because the program embeds the manual.
      - run: node/packaging/name.sh "$GITHUB_REPOSITORY"
      - run: node/packaging/portable.sh node/packaging/pgo.sh
      - run: node/packaging/portable.sh cargo build --profile dist --locked --package meridian-chaos
      - name: Pack the programs
        run: |
          architecture=$(dpkg --print-architecture)
          install -D --target-directory target/programs target/pgo/meridian target/dist/meridian-chaos
          node/packaging/archive.sh target/files target/programs/*
          node/packaging/deb.sh "target/files/meridian-$architecture.deb" target/programs/meridian target/programs/meridian-chaos
          docker build --file node/packaging/Dockerfile --build-context program=target/programs --tag "meridian:$architecture" .
          docker run --rm "meridian:$architecture" --version
          # The image travels as a file, because the registry must get nothing before every job has passed.
          docker save --output "target/files/image-$architecture.tar" "meridian:$architecture"
      - name: Install on glibc 2.28, and serve a flag
        run: sudo apt-get update && sudo node/packaging/first_minute.sh target/files/meridian-*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: files-${{ matrix.runner }}
          path: target/files/*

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
      - run: node/packaging/name.sh "$GITHUB_REPOSITORY"
      - run: cargo build --profile dist --locked --package meridian
      - run: node/packaging/archive.sh target/files target/dist/meridian
      - name: Install
        run: |
          (cd target/files && shasum -a 256 meridian-*) >target/files/SHA256SUMS
          ./install.sh --from target/files
      - uses: actions/upload-artifact@v7
        with:
          name: files-${{ matrix.runner }}
          path: target/files/meridian-*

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
      - run: sudo apt-get update && sudo apt-get install --yes --install-recommends ./meridian-*.deb
      - run: sudo meridian-chaos run --scenario ci --report report
      - name: Summary
        if: always()
        run: cat report/summary.md >>"$GITHUB_STEP_SUMMARY"

  publish:
    needs: [macos, chaos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: node/packaging/name.sh "$GITHUB_REPOSITORY"
      - name: Push the image
        run: |
          # A registry takes only lowercase names.
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
              docker load --input "image-$architecture.tar"
              docker tag "meridian:$architecture" "$image-$architecture"
              docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq --raw-output .digest)
          printf '\nImage: %s@%s\n' "$image" "$digest" >>notes.md
      - name: Push the chart
        run: |
          charts=oci://ghcr.io/${GITHUB_REPOSITORY,,}/charts version=${GITHUB_REF_NAME#v}
          helm package node/packaging/chart
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "meridian-$version.tgz" "$charts"
          printf '\nChart: %s/meridian, version %s\n' "$charts" "$version" >>notes.md
      # No name has the version, so that releases/latest/download/NAME stays valid.
      - name: Publish the files
        run: |
          sed --in-place "/^from=/s|latest/download|download/$GITHUB_REF_NAME|" install.sh
          cp terraform/roll.sh .
          files=(install.sh roll.sh meridian-*.tar.gz meridian-*.deb)
          sha256sum "${files[@]}" >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md "${files[@]}" SHA256SUMS
