# shellcheck shell=bash
# machine.sh provides what the manual assumes of a machine: Kafka's tools, and a bucket.
set -eu
trap 'systemctl --force poweroff' EXIT
mount -o remount,rw /sys
mount --bind /trial/scratch /var/tmp
mount --bind /trial/scratch /tmp
printf '127.0.0.1 localhost kafka-1 staging-1 %s\n127.0.0.2 kafka-2\n' "$(cat /proc/sys/kernel/hostname)" >/etc/hosts

# Kafka's scripts only start a class of its jars.
while read -r name class; do
  printf '#!/bin/sh\nexec java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "/trial/libs/*" %s "$@"\n' "$class" >"/usr/local/bin/kafka-$name.sh"
  chmod +x "/usr/local/bin/kafka-$name.sh"
done <<END
storage kafka.tools.StorageTool
server-start kafka.Kafka
topics org.apache.kafka.tools.TopicCommand
get-offsets org.apache.kafka.tools.GetOffsetShell
delete-records org.apache.kafka.tools.DeleteRecordsCommand
console-producer org.apache.kafka.tools.ConsoleProducer
console-consumer org.apache.kafka.tools.consumer.ConsoleConsumer
END

# start_store starts the S3 server, and writes its address and credentials to the settings file.
start_store() {
  exec 3< <(/trial/versitygw /trial/s3 127.0.0.1:9000 us-east-1 access secret)
  grep -q '^listening' <&3
  mkdir -p /etc/tierfs
  cat >/etc/tierfs/tierfs.toml <<END
store.s3.endpoint = "http://127.0.0.1:9000"
store.s3.region = "us-east-1"
store.s3.access_key = "access"
store.s3.secret_key = "secret"
END
}
