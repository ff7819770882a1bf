# shellcheck shell=bash
# disks_kafka.sh starts a real Kafka with two log directories, then without the second disk, and then
# with both again. The last line of its output says "passed".
# shellcheck source=integration/kernels/testdata/machine.sh
. /trial/machine.sh
trap '[ $? = 0 ] || tail -n 30 /trial/log /trial/kafka.log; systemctl --force poweroff' EXIT
# shellcheck source=integration/kernels/testdata/two_disks.sh
. /trial/two_disks.sh

cat >/trial/kafka.properties <<END
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@localhost:9093
log.dirs=/data1/kafka,/data2/kafka
END
cat >/run/units/kafka.service <<END
[Service]
User=kafka
ExecStart=/usr/local/bin/kafka-server-start.sh /trial/kafka.properties
SuccessExitStatus=143
StandardOutput=append:/trial/kafka.log
END
bash -e /trial/drop-ins.sh

systemctl start data1.mount data2.mount
kafka-storage.sh format --config /trial/kafka.properties --cluster-id MkU3OEVBNTcwNTJENDM2Qk
chown -R kafka:kafka /data{1,2}/kafka

# online COUNT waits until that many partitions have a leader.
online() {
  local deadline=$((SECONDS + 180))
  until [ "$(kafka-topics.sh --bootstrap-server localhost:9092 --describe --topic orders | grep -c 'Leader: 1')" = "$1" ]; do
    [ $SECONDS -lt $deadline ] || { echo "not $1 partitions online" && return 1; }
  done
}

systemctl start kafka
kafka-topics.sh --bootstrap-server localhost:9092 --create --topic orders --partitions 2
online 2
stop_all

touch /trial/disk2.failed
systemctl start kafka
online 1
kept=$(basename /data1/kafka/orders-*)
echo order | kafka-console-producer.sh --bootstrap-server localhost:9092 --topic orders
[ "$(kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic orders --partition "${kept#orders-}" \
  --offset earliest --max-messages 1 --timeout-ms 60000)" = order ]
stop_all
[ -z "$(find /data2 -mindepth 2)" ]

rm /trial/disk2.failed
systemctl start kafka
online 2
stop_all
echo passed
