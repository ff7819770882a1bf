#!/usr/bin/env bash
# clients.sh DIR: installs the Kafka client libraries of integration/internal/clients, and the linters of its
# programs, into DIR/python and DIR/node_modules. Every package, also an indirect one, is pinned.
set -euo pipefail
python=(
  confluent-kafka==2.16.2 kafka-python==3.0.13
  crc32c==2.7.1 # without it, kafka-python computes CRCs in Python
  ruff==0.17.8 mypy==1.18.2 mypy-extensions==1.1.0 pathspec==0.12.1 typing-extensions==4.15.0
)
node=(kafkajs@2.2.4 typescript@5.9.3 @types/node@18.19.130 undici-types@5.26.5)
dir=$1

rm -rf "$dir"
mkdir -p "$dir"
dir=$(cd "$dir" && pwd)
PIP_ROOT_USER_ACTION=ignore python3 -m pip install --quiet --disable-pip-version-check --no-deps --only-binary :all: \
  --target "$dir/python" "${python[@]}"
npm install --prefix "$dir" --no-save --ignore-scripts --no-audit --no-fund --loglevel=error "${node[@]}"
PYTHONPATH=$dir/python python3 -c 'import confluent_kafka, kafka'
NODE_PATH=$dir/node_modules node -e 'require("kafkajs")'
