import java.io.File;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Exit;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.tools.TopicCommand;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/**
 * Runs ZooKeeper, a broker, a tool and the clients once, in the directory that is its argument.
 * {@code cargo xtask peers} archives the loaded classes, so that the JVMs of tests start sooner.
 */
public final class LoadClasses {
    public static void main(String[] arguments) {
        int status = 0;
        try {
            useClients(startServers(new File(arguments[0])));
        } catch (Exception failure) {
            failure.printStackTrace();
            status = 1;
        }
        // The threads of the servers never end.
        System.exit(status);
    }

    /** Returns the address of the broker. */
    private static String startServers(File directory) throws Exception {
        File znodes = new File(directory, "zookeeper");
        ServerCnxnFactory zooKeeper =
            ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", 0), 10);
        zooKeeper.startup(new ZooKeeperServer(znodes, znodes, 2000));
        Properties settings = new Properties();
        settings.put("zookeeper.connect", "127.0.0.1:" + zooKeeper.getLocalPort());
        settings.put("listeners", "PLAINTEXT://127.0.0.1:0");
        settings.put("log.dirs", new File(directory, "kafka").getPath());
        settings.put("offsets.topic.num.partitions", "1");
        settings.put("offsets.topic.replication.factor", "1");
        settings.put("group.initial.rebalance.delay.ms", "0");
        KafkaConfig config = KafkaConfig.fromProps(settings);
        KafkaServer broker = new KafkaServer(config, Time.SYSTEM, scala.Option.empty(), false);
        broker.startup();
        return "127.0.0.1:" + broker.boundPort(config.interBrokerListenerName());
    }

    private static void useClients(String broker) throws Exception {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", broker, "group.id", "g", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("t", "value")).get();
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            consumer.poll(Duration.ofSeconds(60));
        }
        Exit.setExitProcedure((status, message) -> { });
        TopicCommand.main("--bootstrap-server", broker, "--describe", "--unavailable-partitions");
    }
}
