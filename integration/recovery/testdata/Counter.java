import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * A Kafka Streams application with a repartition topic and a state store. It counts the values of
 * the topic "in" by their last character, and writes "COUNT VALUE" to the topic "out" for each of
 * them. The arguments are the application id, the bootstrap servers and the state directory.
 */
public final class Counter {
    private Counter() {}

    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("application.id", args[0]);
        config.put("bootstrap.servers", args[1]);
        config.put("state.dir", args[2]);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("replication.factor", 3);
        config.put("statestore.cache.max.bytes", 0); // a cache would merge the results of a key
        config.put("commit.interval.ms", 200);
        config.put("repartition.purge.interval.ms", 200);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("in")
            .groupBy((key, value) -> value.substring(value.length() - 1), Grouped.as("digits"))
            .aggregate(() -> "0", (key, value, last) -> (Long.parseLong(last.split(" ")[0]) + 1) + " " + value,
                Materialized.<String, String>as(Stores.inMemoryKeyValueStore("counts")))
            .toStream()
            .to("out");
        new KafkaStreams(builder.build(), config).start();
    }
}
