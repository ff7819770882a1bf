#!/usr/bin/env bash
# clients.sh DIR: installs the Kafka client libraries of integration/internal/clients, and the linters of its
# programs, into DIR/python and DIR/node_modules. Every package, also an indirect one, is pinned.
set -euo pipefail
python=(
  confluent-kafka==2.16.2 kafka-python==3.0.13
  crc32c==2.9.post0 # without it, kafka-python computes CRCs in Python
  # The serializers of confluent-kafka need these, and grpcio-tools has protoc.
  anyio==4.17.0 attrs==26.2.0 authlib==1.10.0 cachetools==8.0.5 certifi==2026.10.19.post1 cffi==2.1.1 cryptography==51.0.1
  fastavro==1.16.0 googleapis-common-protos==1.76.1 grpcio-tools==1.86.1 h11==0.16.0 httpcore2==2.19.0 httpx2==2.19.0
  idna==3.22 joserfc==1.8.0 jsonschema==4.26.0 jsonschema-specifications==2025.9.1 protobuf==7.37.1 pycparser==3.13
  referencing==0.37.0 rpds-py==2026.12.2 truststore==0.10.5
  # Without orjson, confluent-kafka parses JSON more slowly. It has no build for Python 3.15, so
  # .python-version names 3.14.
  orjson==3.13.0
  ruff==0.17.9 mypy==2.5.0 ast-serialize==0.13.1 librt==0.17.0 mypy-extensions==1.2.0 pathspec==1.1.1 typing-extensions==4.16.0
)
node=(kafkajs@2.2.4 typescript@7.1.2 @types/node@26.6.13 undici-types@8.9.0)
dir=$1

rm -rf "$dir"
mkdir -p "$dir"
dir=$(cd "$dir" && pwd)
PIP_ROOT_USER_ACTION=ignore python3 -m pip install --quiet --disable-pip-version-check --no-deps --only-binary :all: \
  --target "$dir/python" "${python[@]}"
npm install --prefix "$dir" --no-save --ignore-scripts --no-audit --no-fund --loglevel=error "${node[@]}"
PYTHONPATH=$dir/python python3 -c 'import kafka, grpc_tools.protoc; from confluent_kafka.schema_registry import avro, json_schema, protobuf'
NODE_PATH=$dir/node_modules node -e 'require("kafkajs")'
