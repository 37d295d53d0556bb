import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Copies the partitions of a topic in transactions until the process is killed:
 * {@code <bootstrap> <from> <to> <partitions> <id>... <key=value>...}. Each id is that of a group and of its
 * transactions, which copy everything; the copies begin with the id and a slash. The pairs are settings of all
 * clients. Prints "ID committed" after each transaction, and "ID EXCEPTION" for each one that failed. The details
 * are logged.
 */
public final class Copier {
    private static final Logger LOG = LoggerFactory.getLogger(Copier.class);

    private final Properties given;
    private final String from;
    private final String to;
    private final String id;

    private Copier(Properties given, String from, String to, String id) {
        this.given = given;
        this.from = from;
        this.to = to;
        this.id = id;
    }

    public static void main(String[] arguments) {
        int partitions = Integer.parseInt(arguments[3]);
        Properties given = new Properties();
        given.put("bootstrap.servers", arguments[0]);
        List<String> ids = new ArrayList<>();
        for (String word : List.of(arguments).subList(4, arguments.length)) {
            String[] pair = word.split("=", 2);
            if (pair.length == 2) {
                given.put(pair[0], pair[1]);
            } else {
                ids.add(word);
            }
        }
        for (String id : ids) {
            Copier copier = new Copier(given, arguments[1], arguments[2], id);
            new Thread(() -> copier.run(partitions), id).start();
        }
    }

    private void run(int count) {
        List<TopicPartition> partitions = new ArrayList<>();
        for (int number = 0; number < count; number++) {
            partitions.add(new TopicPartition(from, number));
        }
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings())) {
            consumer.assign(partitions);
            while (true) {
                // A new producer ends the transaction of the one before, whatever became of it.
                KafkaProducer<String, String> producer = new KafkaProducer<>(settings());
                try {
                    producer.initTransactions();
                    seekToCommitted(consumer);
                    while (true) {
                        copy(consumer, producer);
                    }
                } catch (KafkaException failed) {
                    LOG.warn("a transaction of {} failed", id, failed);
                    System.out.println(id + " " + failed.getClass().getSimpleName());
                } finally {
                    producer.close(Duration.ZERO);
                }
            }
        }
    }

    private Properties settings() {
        Properties settings = new Properties();
        settings.put("group.id", id);
        settings.put("transactional.id", id);
        settings.put("isolation.level", "read_committed");
        settings.put("enable.auto.commit", "false");
        settings.put("auto.offset.reset", "none");
        settings.put("request.timeout.ms", "10000");
        // Fewer and larger transactions leave processor time to the brokers.
        settings.put("fetch.min.bytes", "1000000");
        for (String side : List.of("key", "value")) {
            String type = "org.apache.kafka.common.serialization.String";
            settings.put(side + ".serializer", type + "Serializer");
            settings.put(side + ".deserializer", type + "Deserializer");
        }
        settings.putAll(given);
        return settings;
    }

    private static void seekToCommitted(KafkaConsumer<String, String> consumer) {
        Set<TopicPartition> partitions = consumer.assignment();
        Map<TopicPartition, OffsetAndMetadata> committed = consumer.committed(partitions);
        for (TopicPartition partition : partitions) {
            OffsetAndMetadata next = committed.get(partition);
            consumer.seek(partition, next == null ? 0 : next.offset());
        }
    }

    private void copy(KafkaConsumer<String, String> consumer, KafkaProducer<String, String> producer) {
        ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
        if (records.isEmpty()) {
            return;
        }
        producer.beginTransaction();
        Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
        for (ConsumerRecord<String, String> record : records) {
            producer.send(new ProducerRecord<>(to, record.partition(), null, id + "/" + record.value()));
            next.put(new TopicPartition(record.topic(), record.partition()),
                    new OffsetAndMetadata(record.offset() + 1));
        }
        producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
        producer.commitTransaction();
        System.out.println(id + " committed");
    }
}
