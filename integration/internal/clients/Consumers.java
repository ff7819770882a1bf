import java.security.MessageDigest;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Consumers that use Kafka's Java client. doc.go describes the arguments and the output. */
public final class Consumers {
    private Consumers() {}

    public static void main(String[] args) {
        boolean share = args[0].equals("share-group");
        String certificate = args[2];
        String group = args[3];
        List<String> topics = List.of(args).subList(4, args.length);
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", args[1]);
        if (!certificate.isEmpty()) {
            config.put("security.protocol", "SSL");
            config.put("ssl.truststore.type", "PEM");
            config.put("ssl.truststore.location", certificate);
            config.put("check.crcs", false);
        }
        for (String topic : topics) {
            Map<String, Object> own = new HashMap<>(config);
            Thread thread = new Thread(share ? () -> share(own, group, topic, topics) : () -> consume(own, group, topic));
            thread.setUncaughtExceptionHandler((t, e) -> report("fatal", topic, e.toString()));
            thread.start();
        }
    }

    private static void consume(Map<String, Object> config, String group, String topic) {
        config.put("group.id", group + "-" + topic);
        config.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            poll(topic, consumer::poll);
        }
    }

    /** Runs one member of a share group that reads all topics. The member reports its errors under its name. */
    private static void share(Map<String, Object> config, String group, String name, List<String> topics) {
        config.put("group.id", group);
        try (var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(topics);
            poll(name, consumer::poll);
        }
    }

    private static void poll(String name, Function<Duration, ConsumerRecords<byte[], byte[]>> consumer) {
        while (true) {
            try {
                consumer.apply(Duration.ofSeconds(1)).forEach(Consumers::reportRecord);
            } catch (KafkaException e) {
                report("error", name, e.toString());
            }
        }
    }

    private static void reportRecord(ConsumerRecord<byte[], byte[]> record) {
        try {
            String checksum = HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(record.value()));
            int delivery = record.deliveryCount().orElse((short) 1);
            report("record", record.topic(), record.partition() + " " + record.offset() + " " + checksum + " " + delivery);
        } catch (java.security.NoSuchAlgorithmException e) {
            throw new IllegalStateException(e);
        }
    }

    private static void report(String kind, String topic, String detail) {
        System.out.println(kind + " " + topic + " " + detail.replace('\n', ' '));
    }
}
