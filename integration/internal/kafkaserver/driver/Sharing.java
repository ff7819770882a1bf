package tierfs.driver;

import java.time.Duration;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The only member of a share group, with Kafka's default settings. It reads one topic from its beginning. */
final class Sharing {
    private final Ledger ledger;
    private final Properties config = new Properties();
    private final String group;
    private final long stallLimit; // ms without a record before the read ends
    private final Map<Integer, BitSet> seen = new HashMap<>();
    private long records; // each counted once
    private int mostDeliveries;

    Sharing(Ledger ledger, Args args) {
        this.ledger = ledger;
        group = args.text("group");
        stallLimit = args.number("stall", 120_000);
        config.put("bootstrap.servers", args.text("bootstrap"));
    }

    /** Reads until every record of the ledger has come, or none for the stall limit. The result says how many are missing, and the time since the first. */
    String all() throws Exception {
        try (Admin admin = Admin.create(config)) {
            AlterConfigOp earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(earliest))).all().get();
        }
        long sent = 0;
        for (int i = 0; i < ledger.partitions(); i++) {
            sent += ledger.partition(i).sent();
        }
        config.put("group.id", group);
        long first = 0;
        long last = System.nanoTime();
        try (var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(ledger.topic));
            while (records < sent && System.nanoTime() - last < stallLimit * 1_000_000) {
                for (ConsumerRecord<byte[], byte[]> r : consumer.poll(Duration.ofMillis(1000))) {
                    take(r);
                    last = System.nanoTime();
                    first = first == 0 ? last : first;
                }
            }
        }
        return "records=" + records + " missing=" + (sent - records) + " most_deliveries=" + mostDeliveries + " ms=" + (last - first) / 1_000_000;
    }

    private void take(ConsumerRecord<byte[], byte[]> r) {
        long sequence = Ledger.sequence(r.key());
        if (!Arrays.equals(ledger.payload(r.partition(), sequence), r.value())) {
            throw new Ledger.Mismatch(r.topic() + "-" + r.partition() + "@" + r.offset() + " has other bytes than were sent");
        }
        BitSet partition = seen.computeIfAbsent(r.partition(), p -> new BitSet());
        if (!partition.get((int) sequence)) {
            partition.set((int) sequence);
            records++;
        }
        mostDeliveries = Math.max(mostDeliveries, r.deliveryCount().orElse((short) 1));
    }
}
