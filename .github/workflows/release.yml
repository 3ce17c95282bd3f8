# Publishes a tag vX.Y.Z: packages, chart and checksums as a GitHub release, image and chart to its registry.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  gate:
    uses: ./.github/workflows/gate.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # The checks and the image need mounts and namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          init-shell: none
      - name: Compare the tag with the versions
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          version="${GITHUB_REF_NAME#v}"
          expect() { grep -qxF "$1" "$2" || { echo "$2 lacks the line: $1"; exit 1; }; }
          expect "version = \"$version\"" Cargo.toml
          expect "version = \"$version\"" operator/Cargo.toml
          expect "version: $version" packaging/helm/flurm/Chart.yaml
          expect "appVersion: $version" packaging/helm/flurm/Chart.yaml
          expect "## $version" CHANGELOG.md
      - run: ci/package --out dist
      - run: FLURM_PACKAGE_DIR=dist ci/package-checks glibc lintian deb rpm job
      - run: ci/image --out image.tar --package dist/*_amd64.deb
      - run: rustup target add aarch64-unknown-linux-gnu
      - run: ci/package --arch aarch64 --out dist
      - run: FLURM_PACKAGE_DIR=dist ci/package-checks --arch aarch64
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: release
          path: |
            dist
            image.tar
          if-no-files-found: error
          retention-days: 7

  publish:
    needs: [gate, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: release
      - name: Push the image and the chart
        run: |
          version="${GITHUB_REF_NAME#v}" image="ghcr.io/${GITHUB_REPOSITORY,,}"
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$GH_TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$GH_TOKEN"
          skopeo copy oci-archive:image.tar "docker://$image:$version"
          sed -i "s|^  repository: flurm$|  repository: $image|" packaging/helm/flurm/values.yaml
          helm package --destination dist packaging/helm/flurm
          helm push "dist/flurm-$version.tgz" "oci://$image/charts"
      - name: Create the release
        run: |
          version="${GITHUB_REF_NAME#v}" options=()
          [[ "$version" != *-* ]] || options=(--prerelease)
          # GitHub would replace the tilde of a pre-release after the checksums were made.
          for file in dist/*~*; do [ ! -e "$file" ] || mv "$file" "${file//\~/.}"; done
          sums="$(cd dist && sha256sum -- *)"
          echo "$sums" > dist/SHA256SUMS
          awk -v title="## $version" '/^## / { on = $0 == title; next } on' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "FLURM $version" --notes-file notes.md \
            "${options[@]}" dist/*
