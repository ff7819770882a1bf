#!/usr/bin/bash
# Starts Kafka as the image apache/kafka does: KAFKA_* variables become settings, log.dirs is in /tmp
# by default, and new directories are formatted. The timeouts and the heap are smaller.
set -eu
{
  printf '%s\n' log.dirs=/tmp/kraft-combined-logs broker.session.timeout.ms=2000 broker.heartbeat.interval.ms=300 \
    log.cleaner.dedupe.buffer.size=10485760 replica.high.watermark.checkpoint.interval.ms=500
  for name in "${!KAFKA_@}"; do
    key=${name#KAFKA_}
    key=${key,,}
    echo "${key//_/.}=${!name}"
  done
} >/tmp/server.properties
java=(java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:SharedArchiveFile="$JARS/classes.jsa" -Dlog4j2.disable.jmx=true
  -Dlog4j2.configurationFile=/log4j2.xml -cp "$JARS/driver.jar$(printf ':%s' "$JARS"/libs/*.jar)")
[ -e "${KAFKA_METADATA_LOG_DIR-}/meta.properties" ] ||
  "${java[@]}" kafka.tools.StorageTool format --ignore-formatted -t 5L6g3nShT-eMCtK--X86sw -c /tmp/server.properties
exec "${java[@]}" kafka.Kafka /tmp/server.properties
