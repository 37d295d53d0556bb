import java.io.IOException;
import java.io.StringReader;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Commits transactions until it is killed: BOOTSTRAP TOPIC PROPERTIES. Each has a record for each of the next 30
 * partitions. Prints the milliseconds from its beginning to its commit.
 */
public final class TransactionTimes {
    private TransactionTimes() {}

    public static void main(String[] words) throws IOException {
        Properties settings = new Properties();
        settings.load(new StringReader(words[2]));
        settings.put("bootstrap.servers", words[0]);
        settings.put("transactional.id", "times");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            int partitions = producer.partitionsFor(words[1]).size();
            for (int next = 0; ; ) {
                long began = System.nanoTime();
                producer.beginTransaction();
                for (int record = 0; record < 30; record++) {
                    producer.send(new ProducerRecord<>(words[1], next++ % partitions, null, "x"));
                }
                producer.commitTransaction();
                System.out.print((System.nanoTime() - began) / 1_000_000 + "\n");
            }
        }
    }
}
