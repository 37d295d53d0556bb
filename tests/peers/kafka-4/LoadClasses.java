import java.io.OutputStream;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.tools.consumer.group.ConsumerGroupCommand;

/** Like the class of this name for Kafka 3.9, with a combined node of Kafka 4. */
public final class LoadClasses {
    public static void main(String[] arguments) {
        // The tools print their results.
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        int status = 0;
        try {
            useClients(startNode(Path.of(arguments[0])));
        } catch (Exception failure) {
            failure.printStackTrace();
            status = 1;
        }
        // The threads of the node never end.
        System.exit(status);
    }

    /** Returns the address of the broker. */
    private static String startNode(Path directory) throws Exception {
        String broker;
        String controller;
        InetAddress loopback = InetAddress.getLoopbackAddress();
        try (var first = new ServerSocket(0, 1, loopback); var second = new ServerSocket(0, 1, loopback)) {
            broker = "127.0.0.1:" + first.getLocalPort();
            controller = "127.0.0.1:" + second.getLocalPort();
        }
        String file = Files.writeString(directory.resolve("server.properties"), """
            node.id=1
            process.roles=broker,controller
            listeners=PLAINTEXT://%1$s,CONTROLLER://%2$s
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@%2$s
            log.dirs=%3$s
            offsets.topic.num.partitions=1
            offsets.topic.replication.factor=1
            group.initial.rebalance.delay.ms=0
            """.formatted(broker, controller, directory.resolve("kafka"))).toString();
        String[] format = {"format", "--config", file, "--cluster-id", Uuid.randomUuid().toString()};
        StorageTool.execute(format, System.out);
        new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file)), Time.SYSTEM).startup();
        return broker;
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
        ConsumerGroupCommand.main(new String[] {"--bootstrap-server", broker, "--list"});
    }
}
