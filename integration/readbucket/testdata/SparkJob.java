import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** SparkJob BOOTSTRAP TOPIC FILE writes the partition, the offset and the SHA-256 of each committed value to FILE. */
public final class SparkJob {
    public static void main(String[] args) throws Exception {
        var builder = SparkSession.builder()
                .master("local[2]")
                .config("spark.driver.bindAddress", "127.0.0.1")
                .config("spark.driver.host", "127.0.0.1")
                .config("spark.ui.enabled", false)
                .config("spark.sql.warehouse.dir", System.getProperty("java.io.tmpdir"));

        try (SparkSession spark = builder.getOrCreate()) {
            List<Row> rows = spark.read()
                    .format("kafka")
                    .option("kafka.bootstrap.servers", args[0])
                    .option("kafka.isolation.level", "read_committed")
                    .option("subscribe", args[1])
                    .option("startingOffsets", "earliest")
                    .option("endingOffsets", "latest")
                    .load()
                    .selectExpr("partition", "offset", "sha2(value, 256)")
                    .collectAsList();
            Files.write(Path.of(args[2]), rows.stream().map(row -> row.mkString(" ")).toList());
        }
    }
}
