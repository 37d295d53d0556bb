import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ConfigEntry.ConfigSource;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.DescribeClusterResult;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.errors.InvalidPartitionsException;
import org.apache.kafka.common.errors.InvalidReplicationFactorException;
import org.apache.kafka.common.errors.InvalidTopicException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.errors.UnknownTopicIdException;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;

/**
 * The Java Admin client: topics, partitions, configs, the cluster. Arguments: the controller's address, and the
 * number of brokers if there are several. Under KRaft controllers: any broker's address, that number, and `kraft`.
 */
public final class Administration {
    private Administration() {}

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put(AdminClientConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0]);
        int brokers = arguments.length > 1 ? Integer.parseInt(arguments[1]) : 1;
        boolean isKraft = arguments.length > 2 && arguments[2].equals("kraft");
        try (Admin admin = Admin.create(settings)) {
            cluster(admin, arguments[0], brokers, isKraft);
            topics(admin, brokers);
            refusals(admin, brokers);
            configs(admin);
            deletion(admin);
        }
    }

    private static void cluster(Admin admin, String bootstrap, int brokers, boolean isKraft) throws Exception {
        DescribeClusterResult cluster = admin.describeCluster();
        var nodes = Check.await(cluster.nodes());
        Check.equal(brokers, nodes.size(), "brokers");
        Check.holds(nodes.stream().anyMatch(node -> bootstrap.equals(node.host() + ":" + node.port())), "the address is listed");
        var controller = Check.await(cluster.controller());
        if (isKraft) {
            // A KRaft broker names a random broker.
            Check.holds(nodes.contains(controller), "the controller is one of the brokers");
        } else {
            Check.equal(bootstrap, controller.host() + ":" + controller.port(), "the controller's address");
        }
        Check.equal(22, Check.await(cluster.clusterId()).length(), "length of the cluster's id");
    }

    private static void topics(Admin admin, int brokers) throws Exception {
        NewTopic ships = new NewTopic("ships", 3, (short) brokers).configs(Map.of("retention.ms", "1000000"));
        NewTopic harbours = new NewTopic("harbours", Optional.empty(), Optional.empty());
        var created = admin.createTopics(List.of(ships, harbours));
        Check.await(created.all());
        Check.equal(3, Check.await(created.numPartitions("ships")), "partitions in the response");
        Check.equal(brokers, Check.await(created.replicationFactor("ships")), "replicas in the response");
        Check.equal("1000000", Check.await(created.config("ships")).get("retention.ms").value(), "config in the response");
        Uuid id = Check.await(created.topicId("ships"));
        Check.reaches(Set.of("ships", "harbours"), () -> Check.await(admin.listTopics().names()), "topics");

        TopicDescription description = described(admin, "ships");
        Check.equal(id, description.topicId(), "topic id");
        Check.equal(3, description.partitions().size(), "partitions");
        for (TopicPartitionInfo partition : description.partitions()) {
            Check.holds(partition.leader() != null, "partition " + partition.partition() + " has a leader");
            Check.equal(brokers, partition.replicas().size(), "replicas");
            Check.equal(partition.leader(), partition.replicas().get(0), "the first replica");
            Check.equal(Set.copyOf(partition.replicas()), Set.copyOf(partition.isr()), "in-sync replicas");
        }
        var byId = onceKnown(() -> admin.describeTopics(TopicCollection.ofTopicIds(List.of(id))).allTopicIds());
        Check.equal("ships", byId.get(id).name(), "name of the topic id");

        Check.await(admin.createPartitions(Map.of("ships", NewPartitions.increaseTo(5))).all());
        Check.reaches(5, () -> described(admin, "ships").partitions().size(), "partitions after createPartitions");
        var end = admin.listOffsets(Map.of(new TopicPartition("ships", 4), OffsetSpec.latest()));
        Check.equal(0L, Check.await(end.all()).get(new TopicPartition("ships", 4)).offset(), "offset of a new partition");
    }

    private static void refusals(Admin admin, int brokers) throws Exception {
        Check.fails(TopicExistsException.class, create(admin, new NewTopic("ships", 1, (short) 1)));
        Check.fails(InvalidTopicException.class, create(admin, new NewTopic("a/b", 1, (short) 1)));
        Check.fails(InvalidPartitionsException.class, create(admin, new NewTopic("none", 0, (short) 1)));
        Check.fails(InvalidReplicationFactorException.class, create(admin, new NewTopic("more", 1, (short) (brokers + 1))));
        NewTopic unknown = new NewTopic("odd", 1, (short) 1).configs(Map.of("no.such.key", "1"));
        Check.fails(InvalidConfigurationException.class, create(admin, unknown));
        NewTopic wrong = new NewTopic("odd", 1, (short) 1).configs(Map.of("retention.ms", "soon"));
        Check.fails(InvalidConfigurationException.class, create(admin, wrong));
        var fewer = admin.createPartitions(Map.of("ships", NewPartitions.increaseTo(2)));
        Check.fails(InvalidPartitionsException.class, fewer.all());
        var missing = admin.createPartitions(Map.of("missing", NewPartitions.increaseTo(2)));
        Check.fails(UnknownTopicOrPartitionException.class, missing.all());
        var unknownId = admin.describeTopics(TopicCollection.ofTopicIds(List.of(Uuid.randomUuid())));
        Check.fails(UnknownTopicIdException.class, unknownId.allTopicIds());

        NewTopic tried = new NewTopic("tried", 1, (short) 1);
        Check.await(admin.createTopics(List.of(tried), new CreateTopicsOptions().validateOnly(true)).all());
        Check.fails(UnknownTopicOrPartitionException.class, admin.deleteTopics(List.of("tried")).all());
        Check.reaches(Set.of("ships", "harbours"), () -> Check.await(admin.listTopics().names()), "topics");
    }

    private static void configs(Admin admin) throws Exception {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, "ships");
        Config config = onceKnown(() -> admin.describeConfigs(List.of(topic)).all()).get(topic);
        ConfigEntry retention = config.get("retention.ms");
        Check.equal("1000000", retention.value(), "retention.ms");
        Check.equal(ConfigSource.DYNAMIC_TOPIC_CONFIG, retention.source(), "source of retention.ms");
        Check.equal("1048588", config.get("max.message.bytes").value(), "max.message.bytes");
        Check.equal("delete", config.get("cleanup.policy").value(), "cleanup.policy");
        Check.equal("producer", config.get("compression.type").value(), "compression.type");
        Check.equal(ConfigSource.DEFAULT_CONFIG, config.get("cleanup.policy").source(), "source of cleanup.policy");

        String id = Check.await(admin.describeCluster().nodes()).iterator().next().idString();
        ConfigResource broker = new ConfigResource(ConfigResource.Type.BROKER, id);
        Config of = Check.await(admin.describeConfigs(List.of(broker)).all()).get(broker);
        Check.equal("1", of.get("num.partitions").value(), "num.partitions");
        Check.equal("104857600", of.get("socket.request.max.bytes").value(), "socket.request.max.bytes");
    }

    private static void deletion(Admin admin) throws Exception {
        Uuid id = described(admin, "harbours").topicId();
        Check.await(admin.deleteTopics(List.of("ships")).all());
        Check.await(admin.deleteTopics(TopicCollection.ofTopicIds(List.of(id))).all());
        Check.reaches(Set.of(), () -> Check.await(admin.listTopics().names()), "topics after deletion");
        Check.fails(UnknownTopicOrPartitionException.class, admin.deleteTopics(List.of("ships")).all());
        Check.await(create(admin, new NewTopic("harbours", 1, (short) 1)));
        Check.reaches(Set.of("harbours"), () -> Check.await(admin.listTopics().names()), "topics");
        Check.reaches(false, () -> id.equals(described(admin, "harbours").topicId()), "the new topic has the old id");
    }

    private static Future<Void> create(Admin admin, NewTopic topic) {
        return admin.createTopics(List.of(topic)).all();
    }

    private static TopicDescription described(Admin admin, String topic) throws Exception {
        return onceKnown(() -> admin.describeTopics(List.of(topic)).allTopicNames()).get(topic);
    }

    /** The first response that knows the topic: each request goes to any broker, and one may be behind another. */
    private static <T> T onceKnown(Callable<Future<T>> request) throws Exception {
        AtomicReference<T> response = new AtomicReference<>();
        Check.reaches(true, () -> {
            try {
                response.set(Check.await(request.call()));
                return true;
            } catch (ExecutionException failed) {
                Throwable cause = failed.getCause();
                if (cause instanceof UnknownTopicOrPartitionException || cause instanceof UnknownTopicIdException) {
                    return false;
                }
                throw failed;
            }
        }, "the topic is known");
        return response.get();
    }
}
