import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Seeks with Kafka's Java client. seek.go describes the arguments and the output. */
public final class Seek {
    private Seek() {}

    public static void main(String[] args) throws InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", args[1]);
        var partition = new TopicPartition(args[2], 0);

        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            System.out.println(String.join(" ", new TreeSet<>(consumer.listTopics().keySet())));

            consumer.assign(List.of(partition));
            long atTime = consumer.offsetsForTimes(Map.of(partition, Long.parseLong(args[4]))).get(partition).offset();
            for (long offset : List.of(Long.parseLong(args[3]), atTime)) {
                consumer.seek(partition, offset);
                var record = consumer.poll(Duration.ofDays(1)).iterator().next();
                System.out.println(record.offset() + " " + record.value().length);
            }
        }

        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(partition.topic(), new byte[1])).get();
        } catch (ExecutionException | KafkaException e) {
            System.out.println(e.getCause());
        }
    }
}
