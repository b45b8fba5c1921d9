# A tag such as v0.1.0 publishes a signed release. A manual run builds everything and publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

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
      run: echo "version=$(yq .version deploy/charts/external-etcd-operator/Chart.yaml)" >> "$GITHUB_OUTPUT"
    - name: Check the tag
      if: github.event_name == 'push' && github.ref_name != format('v{0}', steps.version.outputs.version)
      run: |
        echo "::error::The tag $GITHUB_REF_NAME does not match the version in Chart.yaml."
        exit 1
    - run: sudo apt-get update && sudo apt-get install --yes python3-venv debian-archive-keyring
    - run: sudo .ci/run

  # The tests install unpinned packages, so they must not run in the job that can sign.
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - run: hack/test all kind -- tests/kind/test_first_day.py --exitfirst

  publish:
    needs: [check, kind]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write  # The GitHub release
      packages: write  # The image and the chart
      id-token: write  # Keyless signatures
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - name: Choose the repositories
      env:
        IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
      # The names of accounts can have capital letters, but those of OCI repositories cannot.
      run: |
        packages=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
        echo "IMAGE=${IMAGE_REPOSITORY:-$packages/external-etcd-operator}" >> "$GITHUB_ENV"
        echo "CHARTS=$packages/charts" >> "$GITHUB_ENV"
    - name: Build the chart, the wheel and the plain manifests
      run: hack/release build --image-repository "$IMAGE" --source-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
    - if: github.event_name == 'workflow_dispatch'
      uses: actions/upload-artifact@v4
      with:
        name: packages
        path: dist
    - uses: docker/setup-qemu-action@v3
    - uses: docker/setup-buildx-action@v3
    # Helm and cosign also use Docker's credentials.
    - name: Log in to GitHub's registry
      if: github.event_name == 'push'
      env:
        PASSWORD: ${{ github.token }}
      run: docker login "${CHARTS%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<< "$PASSWORD"
    - name: Log in to another registry for the image
      if: github.event_name == 'push' && vars.IMAGE_REPOSITORY && !startsWith(vars.IMAGE_REPOSITORY, 'ghcr.io/')
      env:
        USERNAME: ${{ secrets.REGISTRY_USERNAME }}
        PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      run: docker login "${IMAGE%%/*}" --username "$USERNAME" --password-stdin <<< "$PASSWORD"
    - id: image
      uses: docker/build-push-action@v6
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
    - name: Push the chart, and sign it, the image and the checksums
      if: github.event_name == 'push'
      env:
        DIGEST: ${{ steps.image.outputs.digest }}
      run: hack/release publish --image "$IMAGE@$DIGEST" --charts "$CHARTS"
    - name: Publish the GitHub release
      if: github.event_name == 'push'
      env:
        GH_TOKEN: ${{ github.token }}
      run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes
