#!/usr/bin/env bash
# kubernetes.sh [install | up | test [GO TEST FLAGS] | down]: runs integration/kubernetes on a new
# Kubernetes of one node. To keep a cluster between runs, set STATE to a directory and use the steps:
#
#   STATE=/tmp/cluster scripts/kubernetes.sh up
#   STATE=/tmp/cluster scripts/kubernetes.sh test -run TestStrimzi
set -euo pipefail
cd "$(dirname "$0")/.."
programs=${TIERFS_KUBERNETES_PROGRAMS:-$PWD/build/kubernetes}
export PATH=$programs/bin:$PATH STATE=${STATE:-${TMPDIR:-/tmp}/cluster}
node=$PWD/scripts/one-node.sh

install_programs() {
  command -v micromamba >/dev/null || {
    echo "micromamba is missing. It installs the Kubernetes server and Helm from conda-forge, because Debian 12 has none of the three." >&2
    echo "Install micromamba as the Mamba project's manual describes, put it in PATH, and run make again." >&2
    exit 1
  }
  "$node" check
  micromamba create -q -y -p "$programs" --override-channels -c conda-forge \
    kubernetes-{server,node,client}=1.34.3 etcd=3.4.16 kubernetes-helm=4.2.0 docker-compose=5.5.1
}

copy() { # ROOT PROGRAM...: copies programs and their libraries to the same paths below ROOT
  mkdir -p "$1"/{tmp,usr/{bin,lib,lib64}}
  chmod 1777 "$1/tmp"
  ln -s usr/{bin,lib,lib64} "$1"
  { printf '%s\n' "${@:2}" && ldd "${@:2}" 2>/dev/null | grep -oE '\s/\S+' | grep -v /jvm/ | tr -d ' \t'; } | sort -u | tar -chP -T - 2>/dev/null |
    tar -x --keep-directory-symlink -C "$1" 2>/dev/null
}

images() { # builds tierfs, and stand-ins for the images of Kafka and of the S3 server
  local root=$STATE/root java kafka
  VERSION=$(sed 's/-dev$//' cmd/tierfs/VERSION) KINDS=image packaging/build.sh "$STATE/images" "$(go env GOARCH)"
  "$node" in ctr -n k8s.io images import "$STATE"/images/tierfs-*.tar
  java=$(dirname "$(dirname "$(realpath "$(command -v java)")")") kafka=$(realpath build/kafka)
  copy "$root/kafka" /usr/bin/{bash,env} "$java"/lib/{libjava,libzip,server/libjvm}.so
  # The class archive needs the jars at their original paths.
  (cd / && cp -a --parents "$java"/{bin,lib,conf} "$kafka"/{libs,driver.jar,classes*} "$root/kafka")
  install -m 755 integration/kubernetes/testdata/kafka.sh integration/internal/kafkaserver/log4j2.xml "$root/kafka"
  "$node" image apache/kafka:4.4.0 "{\"User\": \"1000:1000\", \"Cmd\": [\"/kafka.sh\"],
    \"Env\": [\"PATH=$java/bin:/usr/bin\", \"JARS=$kafka\", \"LD_LIBRARY_PATH=$java/lib\"],
    \"Volumes\": {\"/etc/kafka/secrets\": {}, \"/var/lib/kafka/data\": {}, \"/mnt/shared/config\": {}}}" "$root/kafka"
  copy "$root/s3" /usr/bin/bash "$PWD/build/versitygw"
  mv "$root/s3$PWD/build/versitygw" "$root/s3"
  # shellcheck disable=SC2016 # the container expands the arguments
  "$node" image versity/versitygw:v1.12.0 '{"Entrypoint": ["/usr/bin/bash", "-c",
    "exec /versitygw $4 $2 us-east-1 $ROOT_ACCESS_KEY_ID $ROOT_SECRET_ACCESS_KEY", "s3"]}' "$root/s3"
  rm -rf "$root"
}

up() {
  "$node" up
  images
}

run_tests() { go test -tags kubernetes -count=1 -timeout 30m -v -exec "$node in" ./integration/kubernetes "$@"; }

case ${1-} in
install) install_programs ;;
up) up ;;
test) run_tests "${@:2}" ;;
down) "$node" down ;;
*)
  trap '"$node" down' EXIT
  up
  run_tests "$@"
  ;;
esac
