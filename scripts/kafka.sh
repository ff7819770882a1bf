#!/usr/bin/env bash
# kafka.sh LIBS [VERSION]: downloads the unmodified Kafka jars that integration/internal/kafkaserver/pom.xml names
# into LIBS. VERSION replaces the version of Kafka in that file.
set -euo pipefail
libs=$1
pom=$(dirname "$0")/../integration/internal/kafkaserver/pom.xml

rm -rf "$libs"
mkdir -p "$libs"
libs=$(cd "$libs" && pwd)
for try in 1 2 3; do # retry the download if the registry is briefly slow
  mvn -q -B -Dstyle.color=never -f "$pom" ${2:+"-Dkafka.version=$2"} dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$libs" && break
  [ "$try" -lt 3 ] || { echo "maven could not fetch Kafka's jars" >&2; exit 1; }
done
for jar in kafka_2.13 kafka-clients kafka-tools log4j-slf4j-impl; do
  compgen -G "$libs/$jar-*.jar" >/dev/null || { echo "$jar is not among the jars in $libs" >&2; exit 1; }
done
