#!/usr/bin/env bash
# kafka-archive.sh DIR: creates DIR/classes.jsa, a class data sharing archive of the Kafka jars in
# DIR/libs and of DIR/driver.jar. A JVM uses the archive only with the same class path, so the order
# must match integration/internal/kafkaserver/install.go: the driver, then the jars sorted by name.
set -euo pipefail
dir=$(cd "$1" && pwd -P)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

jars=$(LC_ALL=C; printf ':%s' "$dir"/libs/*.jar)
timeout -k 5 300 java -Xms64m -Xmx1g -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xlog:cds=off -Xlog:cds+dynamic=off -XX:ArchiveClassesAtExit="$work/classes.jsa" \
  -cp "$dir/driver.jar$jars" -Dlog4j2.configurationFile="$(cd "$(dirname "$0")/.." && pwd)/integration/internal/kafkaserver/log4j2.xml" -Dlog.level=ERROR \
  tierfs.driver.Rehearsal "$work" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
[ -s "$work/classes.jsa" ] || { cat "$work/log" >&2; echo "the JVM has made no archive" >&2; exit 1; }
mv -f "$work/classes.jsa" "$dir/classes.jsa.new"
mv -f "$dir/classes.jsa.new" "$dir/classes.jsa" # atomically, because a test may be starting a JVM
