package tierfs.driver;

import java.io.IOException;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/**
 * Runs a broker and a client in one process for a moment and ends. Started with {@code -XX:ArchiveClassesAtExit}, the JVM stores the classes that both
 * have loaded, and later brokers and clients start in about half the time. The argument is an empty directory.
 */
final class Rehearsal {
    private Rehearsal() {}

    public static void main(String[] args) {
        int status = 0;
        try {
            run(Path.of(args[0]));
        } catch (Throwable e) {
            e.printStackTrace();
            status = 1;
        }
        System.exit(status); // ends the broker, too
    }

    private static void run(Path dir) throws Exception {
        String broker = "127.0.0.1:" + freePort();
        String controller = "127.0.0.1:" + freePort();
        Path config = dir.resolve("server.properties");
        Files.write(config, List.of(
                "node.id=1", "process.roles=broker,controller", "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@" + controller,
                "listeners=PLAINTEXT://" + broker + ",CONTROLLER://" + controller, "advertised.listeners=PLAINTEXT://" + broker,
                "log.dirs=" + dir.resolve("data"), "metadata.log.dir=" + dir.resolve("metadata"), "log.cleaner.dedupe.buffer.size=10485760",
                "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "log.segment.bytes=1048576",
                "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1"));
        Cluster.format(config.toString(), "dGllcmZzLXRpZXJmcy0wMQ");
        Thread server = new Thread(() -> kafka.Kafka.main(new String[] {config.toString()})); // until the process ends
        server.setDaemon(true);
        server.start();
        Class.forName(Driver.class.getName());
        Class.forName(Host.class.getName());
        try (Cluster cluster = new Cluster(broker)) {
            for (String mode : List.of("idempotent", "txn")) {
                cluster.create(mode, 1, 1, Map.of());
                Ledger ledger = new Ledger(mode, 1, 512, 1536, false, System.currentTimeMillis(), 1);
                new Producing(broker, ledger, new Args("records=2000 mode=" + mode)).run();
                new Consuming(broker, mode, ledger, new Args("")).all();
                new Consuming(broker, mode, ledger, new Args("")).some(3, 1, false);
            }
            cluster.logDirs();
            cluster.replicas();
            cluster.delete("txn");
        }
    }

    private static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0)) {
            return socket.getLocalPort();
        }
    }
}
