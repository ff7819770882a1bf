package tierfs.driver;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs brokers one after the other, each by Kafka's own {@code main}. In a JVM that has run one before, the next one starts with a seventh of the work.
 * A line of standard input is the path of a broker's settings, the next line shuts it down. When that is done, a last line is printed for this broker.
 * A broker that fails ends the process, as does a signal, after Kafka's shutdown hook.
 */
final class Host {
    private static final Queue<Thread> HOOKS = new ConcurrentLinkedQueue<>(); // of the broker that runs

    private Host() {}

    public static void main(String[] args) throws Exception {
        Exit.setShutdownHookAdder((name, work) -> {
            Thread hook = new Thread(work, name);
            HOOKS.add(hook);
            Runtime.getRuntime().addShutdownHook(hook);
        });
        Exit.setExitProcedure((status, message) -> {
            if (status != 0) {
                System.exit(status);
            }
        });
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String settings = in.readLine(); settings != null; settings = in.readLine()) {
            String[] line = {settings};
            Thread broker = new Thread(() -> kafka.Kafka.main(line), "main");
            broker.start();
            if (in.readLine() == null) {
                break;
            }
            for (Thread hook = HOOKS.poll(); hook != null; hook = HOOKS.poll()) {
                Runtime.getRuntime().removeShutdownHook(hook);
                hook.start();
                hook.join();
            }
            broker.join();
            System.out.println("The host of this broker is free");
        }
        System.exit(0);
    }
}
