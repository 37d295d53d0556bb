import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.AuthenticationException;
import org.apache.kafka.common.errors.SslAuthenticationException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes a record that takes several TLS records, and reads it: {@code <bootstrap> <topic> <timeout in ms>
 * <key=value>...}. Prints how that ended, as a name of {@code ClientOutcome} in tests/src, a colon and details.
 * The arguments of further round trips follow after {@code --}, and their output after such a line.
 */
public final class SecuredRoundTrip {
    private SecuredRoundTrip() {}

    public static void main(String[] arguments) throws Exception {
        for (String words : String.join("\n", arguments).split("\n--\n")) {
            roundTrip(words.split("\n"));
            System.out.println("--");
        }
    }

    private static void roundTrip(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("max.block.ms", arguments[2]);
        // A plain client takes a TLS alert for a size, and allocates 352 MB with each attempt.
        settings.put("reconnect.backoff.ms", "2000");
        settings.put("reconnect.backoff.max.ms", "2000");
        settings.put("fetch.max.wait.ms", "10");
        for (String setting : List.of(arguments).subList(3, arguments.length)) {
            String[] pair = setting.split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        TopicPartition partition = new TopicPartition(arguments[1], 0);
        String value = UUID.randomUUID().toString().repeat(2_000);
        try {
            long offset = write(settings, partition, value);
            Check.holds(value.equals(read(settings, partition, offset)), "the record is the one that was written");
            System.out.println("Accepted: offset " + offset);
        } catch (ExecutionException failed) {
            System.out.println(outcome(failed.getCause()) + ": " + failed.getCause());
        }
    }

    private static long write(Properties settings, TopicPartition partition, String value) throws Exception {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        try {
            return Check.await(producer.send(new ProducerRecord<>(partition.topic(), 0, null, value))).offset();
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    private static String read(Properties settings, TopicPartition partition, long offset) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(60));
            Check.holds(!records.isEmpty(), "the record arrives within a minute");
            return records.iterator().next().value();
        }
    }

    private static String outcome(Throwable failure) {
        if (failure instanceof SslAuthenticationException) {
            return "HandshakeFailed";
        } else if (failure instanceof AuthenticationException) {
            return "LoginRefused";
        } else if (failure instanceof TopicAuthorizationException) {
            return "NotAuthorized";
        } else if (failure instanceof TimeoutException) {
            return "NotConnected";
        }
        throw new AssertionError("an unexpected failure", failure);
    }
}
