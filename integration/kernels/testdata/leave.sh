# shellcheck shell=bash
# leave.sh takes a real broker off tierfs as the manual says, just after Kafka has deleted segments and
# topics. The last line of its output says "passed".
# shellcheck source=integration/kernels/testdata/machine.sh
. /trial/machine.sh
trap '[ $? = 0 ] || tail -n 30 /trial/log /trial/*.log; systemctl --force poweroff' EXIT
cd /var/tmp
start_store
echo 'backup.interval = "2 s"' >>/etc/tierfs/tierfs.toml
echo 'kafka:x:4242:4242::/:/bin/false' >>/etc/passwd
echo 'kafka:x:4242:' >>/etc/group
mkdir -p /usr/share/tierfs /etc/systemd/system/kafka.service.d
ln -s /trial/systemd /usr/share/tierfs/systemd
ln -s /etc/systemd/system/kafka.service.d /run/units/

# Kafka unlinks nothing that it deletes during the test.
cat >/trial/kafka.properties <<END
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://kafka-1:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@localhost:9093
log.dirs=/var/lib/kafka
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
log.segment.bytes=1048576
log.segment.delete.delay.ms=3600000
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=500
log.cleaner.backoff.ms=500
replica.high.watermark.checkpoint.interval.ms=500
END
cat >/run/units/kafka.service <<END
[Service]
User=kafka
ExecStart=/usr/local/bin/kafka-server-start.sh /trial/kafka.properties
SuccessExitStatus=143
StandardOutput=append:/trial/kafka.log
END
systemctl daemon-reload

until_true() { # until_true COMMAND...
  local deadline=$((SECONDS + 180))
  until "$@"; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*" && return 1; }
    sleep 0.5
  done
}
listens() { { true <>/dev/tcp/kafka-1/9092; } 2>/dev/null; }
exists() { compgen -G "/var/lib/kafka/$1"; }
state_saved() { tierfs status /var/lib/kafka | grep 'topics.*saved as of'; }
broker=(--bootstrap-server kafka-1:9092)

kafka-storage.sh format --config /trial/kafka.properties --cluster-id cHJvZHVjdGlvbi1jbHVzdA
chown -R kafka:kafka /var/lib/kafka
systemctl start kafka
until_true listens
seq --format '%01000.0f' 5500 >produced.txt
for topic in orders deleted-before deleted-after; do
  kafka-console-producer.sh "${broker[@]}" --topic $topic <produced.txt
done
kafka-topics.sh "${broker[@]}" --create --topic compacted --config cleanup.policy=compact --config min.cleanable.dirty.ratio=0.01
write_keys() { sed 's/.*\(...\)/\1\t&/' produced.txt | kafka-console-producer.sh "${broker[@]}" --topic compacted --property parse.key=true; }
write_keys
bash -ex /trial/adopt-a-broker.sh
until_true listens
until_true state_saved
tierfs evict --all /var/lib/kafka
has_objects() { [ -n "$(find /trial/s3/my-bucket -type f -path "*$1*")" ]; }
until_true has_objects /compacted-0/

# Each of these leaves uploaded files that belong to no log.
write_keys
echo '{"partitions": [{"topic": "orders", "partition": 0, "offset": 2500}]}' >first.json
kafka-delete-records.sh "${broker[@]}" --offset-json-file first.json
kafka-topics.sh "${broker[@]}" --delete --topic deleted-before
until_true exists 'compacted-0/*.log.deleted'
until_true exists 'orders-0/*.log.deleted'
until_true exists 'deleted-before-0.*-delete'

# The broker deletes another topic between the steps.
sed -i "/^systemctl stop kafka/i kafka-topics.sh ${broker[*]} --delete --topic deleted-after" /trial/stop-using-tierfs.sh
echo 'backup.keep_deleted = "0 s"' >>/etc/tierfs/tierfs.toml
bash -ex /trial/stop-using-tierfs.sh

[ -z "$(find /trial/s3/my-bucket -type f)" ]
[ -z "$(find /var/lib/kafka -name '*tierfs*' ! -name .tierfs-partition -o -name '*.remote' -o -name '*.uploaded')" ]
[ "$(systemctl is-active tierfs@var-lib-kafka)" = inactive ]
until_true listens
kafka-console-consumer.sh "${broker[@]}" --topic orders --partition 0 --offset earliest \
  --max-messages 3000 --timeout-ms 180000 | cmp - <(tail -n 3000 produced.txt)
systemctl stop kafka
echo passed
