import java.io.PrintWriter;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Consume BOOTSTRAP DIR TOPIC... writes what Kafka's consumer reads of each topic to the files
 * DIR/TOPIC.ISOLATION. A line has the partition, offset, timestamp, key, value and headers of a record.
 */
public final class Consume {
    public static void main(String[] args) throws Exception {
        for (String isolation : List.of("read_committed", "read_uncommitted")) {
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "isolation.level", isolation, "fetch.max.wait.ms", 10);
            try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                for (String topic : List.of(args).subList(2, args.length)) {
                    try (var out = new PrintWriter(args[1] + "/" + topic + "." + isolation)) {
                        for (int partition = 0; partition < consumer.partitionsFor(topic).size(); partition++) {
                            read(consumer, new TopicPartition(topic, partition), out);
                        }
                    }
                }
            }
        }
    }

    private static void read(KafkaConsumer<byte[], byte[]> consumer, TopicPartition partition, PrintWriter out) {
        consumer.assign(List.of(partition));
        consumer.seekToBeginning(List.of(partition));
        for (long end = consumer.endOffsets(List.of(partition)).get(partition); consumer.position(partition) < end; ) {
            for (ConsumerRecord<byte[], byte[]> r : consumer.poll(Duration.ofMillis(100))) {
                out.print(r.partition() + " " + r.offset() + " " + r.timestamp() + text(r.key()) + text(r.value()));
                for (Header header : r.headers()) {
                    out.print(text(header.key().getBytes()) + text(header.value()));
                }
                out.println();
            }
        }
    }

    private static String text(byte[] bytes) {
        return bytes == null ? " null" : " =" + Base64.getEncoder().encodeToString(bytes);
    }
}
