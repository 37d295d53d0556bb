import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsOptions;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.admin.TransactionListing;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionInfo;

/**
 * Prints what explains why a transaction does not end: {@code <bootstrap> <group>...}. A line for each
 * transactional id, for the offsets of each group, and for each partition with its producers. What the
 * brokers do not return is replaced by the error.
 */
public final class TransactionStates {
    private TransactionStates() {}

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0],
                "default.api.timeout.ms", 5000,
                "request.timeout.ms", 5000);
        try (Admin admin = Admin.create(settings)) {
            Collection<TransactionListing> listed = admin.listTransactions().all().get();
            for (TransactionListing transaction : listed) {
                String id = transaction.transactionalId();
                System.out.println(id + ": " + result(admin.describeTransactions(List.of(id)).description(id)));
            }
            ListConsumerGroupOffsetsOptions stable = new ListConsumerGroupOffsetsOptions().requireStable(true);
            for (String group : List.of(arguments).subList(1, arguments.length)) {
                System.out.println("offsets of " + group + ": " + result(
                        admin.listConsumerGroupOffsets(group, stable).partitionsToOffsetAndMetadata()));
            }
            Collection<String> names =
                    admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
            for (TopicDescription topic :
                    new TreeMap<>(admin.describeTopics(names).allTopicNames().get()).values()) {
                for (TopicPartitionInfo partition : topic.partitions()) {
                    showPartition(admin, new TopicPartition(topic.name(), partition.partition()));
                }
            }
        }
    }

    private static void showPartition(Admin admin, TopicPartition partition) throws InterruptedException {
        StringBuilder line = new StringBuilder(partition + ":");
        for (IsolationLevel level : IsolationLevel.values()) {
            Object end = result(admin.listOffsets(
                    Map.of(partition, OffsetSpec.latest()), new ListOffsetsOptions(level)).partitionResult(partition));
            line.append(' ').append(level).append(" ends at ").append(end);
        }
        System.out.println(line);
        System.out.println("    " + result(
                admin.describeProducers(List.of(partition)).partitionResult(partition)));
    }

    private static Object result(KafkaFuture<?> future) throws InterruptedException {
        try {
            return future.get();
        } catch (ExecutionException failed) {
            return failed.getCause();
        }
    }
}
