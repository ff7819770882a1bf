# Runs `make test-cloud` against each bucket that the repository has secrets for. This workflow has
# not run on GitHub.
#
#   S3     CLOUD_S3_STORE (s3://BUCKET/PREFIX), CLOUD_S3_REGION, CLOUD_S3_ACCESS_KEY, CLOUD_S3_SECRET_KEY
#   GCS    CLOUD_GCS_STORE (gs://BUCKET/PREFIX), CLOUD_GCS_CREDENTIALS (the JSON key of a service account)
#   Azure  CLOUD_AZURE_STORE (az://ACCOUNT/CONTAINER/PREFIX), CLOUD_AZURE_ACCOUNT_KEY
name: Cloud

on:
  workflow_dispatch:
  schedule:
    - cron: "43 3 * * 1"

permissions:
  contents: read

jobs:
  # A job's condition cannot read secrets, so this job lists the stores. Without one, the test is
  # shown as skipped instead of passed.
  stores:
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - id: list
        env:
          STORES: ${{ secrets.CLOUD_S3_STORE && 'S3' }} ${{ secrets.CLOUD_GCS_STORE && 'GCS' }} ${{ secrets.CLOUD_AZURE_STORE && 'AZURE' }}
        run: echo "list=$(jq -cn 'env.STORES | [scan("[A-Z0-9]+")]')" >>"$GITHUB_OUTPUT"

  test:
    needs: stores
    if: needs.stores.outputs.list != '[]'
    strategy:
      fail-fast: false
      matrix:
        store: ${{ fromJSON(needs.stores.outputs.list) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container: # as in suite.yml
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev --volume /mnt:/scratch
    env:
      TMPDIR: /scratch
    steps:
      - uses: actions/checkout@v4.2.2
      - uses: ./.github/actions/toolchains
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make build/kafka/classes.stamp # downloads Kafka before the secrets are in the environment

      - if: matrix.store == 'S3'
        run: make test-cloud
        env:
          STORE: ${{ secrets.CLOUD_S3_STORE }}
          AWS_REGION: ${{ secrets.CLOUD_S3_REGION }}
          AWS_ACCESS_KEY_ID: ${{ secrets.CLOUD_S3_ACCESS_KEY }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.CLOUD_S3_SECRET_KEY }}

      - if: matrix.store == 'GCS'
        run: |
          (umask 077 && printenv CREDENTIALS >"$GOOGLE_APPLICATION_CREDENTIALS")
          make test-cloud
        env:
          STORE: ${{ secrets.CLOUD_GCS_STORE }}
          CREDENTIALS: ${{ secrets.CLOUD_GCS_CREDENTIALS }}
          GOOGLE_APPLICATION_CREDENTIALS: /root/credentials.json

      - if: matrix.store == 'AZURE'
        run: make test-cloud
        env:
          STORE: ${{ secrets.CLOUD_AZURE_STORE }}
          TIERFS_STORE_AZURE_ACCOUNT_KEY: ${{ secrets.CLOUD_AZURE_ACCOUNT_KEY }}
