# A tag such as v0.1.0 pushes the image and drafts a GitHub release. A manual run builds everything and publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  # The repository variable IMAGE_REPOSITORY has the form REGISTRY/OWNER/NAME.
  IMAGE: ${{ vars.IMAGE_REPOSITORY || 'external-etcd-operator' }}
  CHART: deploy/charts/external-etcd-operator

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - id: version
      run: echo "version=$(yq .version "$CHART/Chart.yaml")" >> "$GITHUB_OUTPUT"
    - name: Check the tag and the image repository
      if: github.event_name == 'push'
      env:
        VERSION: ${{ steps.version.outputs.version }}
      run: |
        if [[ $GITHUB_REF_NAME != "v$VERSION" ]]; then
          echo "::error::The tag $GITHUB_REF_NAME does not match the project version $VERSION."
          exit 1
        fi
        if [[ $IMAGE != */* ]]; then
          echo "::error::Set the repository variable IMAGE_REPOSITORY to REGISTRY/OWNER/NAME."
          exit 1
        fi
    - run: sudo apt-get update && sudo apt-get install --yes python3-venv debian-archive-keyring
    - run: sudo .ci/run

  image:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: docker/setup-qemu-action@v3
    - uses: docker/setup-buildx-action@v3
    - name: Build the amd64 image, whose cached layers the push reuses
      uses: docker/build-push-action@v6
      with:
        context: .
        file: Containerfile
        load: true
        tags: external-etcd-operator:candidate
    - name: Follow the documentation on kind with that image
      env:
        KIND_OPERATOR_IMAGE: external-etcd-operator:candidate
      run: hack/test all kind -- tests/kind/test_first_day.py --exitfirst
    - name: Log in to the registry
      if: github.event_name == 'push'
      env:
        USERNAME: ${{ secrets.REGISTRY_USERNAME }}
        PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      run: docker login "${IMAGE%%/*}" --username "$USERNAME" --password-stdin <<< "$PASSWORD"
    - uses: docker/build-push-action@v6
      with:
        context: .
        file: Containerfile
        platforms: linux/amd64,linux/arm64
        push: ${{ github.event_name == 'push' }}
        tags: ${{ env.IMAGE }}:${{ needs.check.outputs.version }}
        labels: |
          org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
          org.opencontainers.image.revision=${{ github.sha }}
          org.opencontainers.image.version=${{ needs.check.outputs.version }}
        sbom: true

  packages:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: actions/setup-python@v6
      with:
        python-version: "3.13"
    - name: Build the wheel
      run: |
        pip install --require-hashes -r operator/requirements-build.txt
        pip wheel --no-deps --no-build-isolation --wheel-dir dist .
    - name: Build the chart and the plain manifests for the released image
      run: |
        sed -i "s|^  repository: external-etcd-operator$|  repository: $IMAGE|" "$CHART/values.yaml"
        hack/generate
        helm package "$CHART" --destination dist
        cp deploy/install*.yaml dist
        awk 'FNR == 1 { print "---" } 1' crds/*.yaml > dist/crds.yaml
    - name: Write the checksums
      working-directory: dist
      run: sha256sum -- *.whl *.tgz *.yaml > SHA256SUMS
    - uses: actions/upload-artifact@v4
      with:
        name: packages
        path: dist

  release:
    if: github.event_name == 'push'
    needs: [image, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
    - uses: actions/download-artifact@v5
      with:
        name: packages
        path: dist
    - env:
        GH_TOKEN: ${{ github.token }}
      run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --draft --verify-tag --generate-notes
