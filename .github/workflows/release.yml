# Publishes the output of `cargo xtask dist` for a tag: archives as a release, the image on ghcr.io.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  dist:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag is the version in Cargo.toml
        run: grep "^version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # The Dockerfile's builder has the release toolchain, and an older glibc than the runner.
      - name: Run cargo xtask dist
        run: |
          builder=$(sed -n 's/^ARG BUILDER=//p' deploy/docker/Dockerfile)
          docker run --rm --volume "$PWD:/src" --workdir /src \
            --env TOLLGATE_COMMIT="$(git rev-parse HEAD)" \
            --env SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)" \
            "$builder" sh -c 'rustup component add llvm-tools && cargo --locked xtask dist'
      - name: Collect the archives and the image
        run: |
          mkdir out
          cp target/dist/tollgate* out
          docker build --tag "tollgate:$ARCH" target/dist/image \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          docker save --output out/image.tar "tollgate:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.arch }}
          path: out

  # Only this job may write, and it runs no code of the repository or its dependencies.
  publish:
    needs: [ci, dist]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v7
      - name: Push the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            docker load --input "$arch/image.tar"
            docker tag "tollgate:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Create the release
        working-directory: amd64
        run: |
          cp ../arm64/tollgate* .
          sha256sum tollgate* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" tollgate* SHA256SUMS --verify-tag \
            --notes "$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md"
