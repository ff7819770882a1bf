import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.LogTruncationException;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Election BOOTSTRAP assign|pattern reads t-0 until it detects a truncation, and then tries to write to it. */
public final class Election {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "auto.offset.reset", "none", "group.id", "g");
        var partition = new TopicPartition("t", 0);
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            if (args[1].equals("pattern")) {
                consumer.commitSync(Map.of(partition, new OffsetAndMetadata(0)));
                consumer.subscribe(Pattern.compile("t.*"));
            } else {
                consumer.assign(List.of(partition));
                consumer.seek(partition, 0);
            }
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(r -> System.out.println("read offset " + r.offset()));
            }
        } catch (LogTruncationException e) {
            System.out.println("truncated at offset " + e.divergentOffsets().get(partition).offset());
        }

        // The producer comes last, because its request for the topic's metadata would build the log.
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", args[0]), new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>("t", new byte[1])).get();
        } catch (ExecutionException | KafkaException e) {
            System.out.println("refused with " + e.getCause().getClass().getSimpleName());
        }
    }
}
