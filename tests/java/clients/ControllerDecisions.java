import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.EOFException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType.ListenerType;
import org.apache.kafka.common.message.CreateDelegationTokenResponseData;
import org.apache.kafka.common.message.ExpireDelegationTokenRequestData;
import org.apache.kafka.common.message.RenewDelegationTokenRequestData;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.metadata.AccessControlEntryRecord;
import org.apache.kafka.common.metadata.DelegationTokenRecord;
import org.apache.kafka.common.metadata.NoOpRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.record.Record;
import org.apache.kafka.common.record.RecordBatch;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.server.common.ApiMessageAndVersion;

/**
 * Sends the requests of a table, and prints each one with its response and the metadata records that it has caused.
 * ADMIN_ADDRESS SASL_ADDRESS CONTROLLER_ADDRESS METADATA_SEGMENT TABLE; tests/cluster/kraft/same_decisions.rs describes
 * the format and what is masked.
 */
public final class ControllerDecisions {
    /** Fields with a time, an offset of the log, a port, or random bytes. */
    private static final Set<String> VARYING =
        Set.of(
            "brokerEpoch", "port", "incarnationId", "hmac", "issueTimestamp", "maxTimestamp", "expirationTimestamp",
            "issueTimestampMs", "expiryTimestampMs", "maxTimestampMs");

    private final Map<String, Wire> connections = new HashMap<>();
    private final Map<String, Uuid> ids = new HashMap<>();
    /** What is printed instead of a random id. */
    private final Map<String, String> names = new HashMap<>();
    private final Map<Integer, Long> brokerEpochs = new HashMap<>();
    private final Map<String, String> plainAddresses;
    private final String saslAddress;
    private final Path segment;
    private int printedBytes;
    private byte[] lastToken = new byte[0];

    private ControllerDecisions(Map<String, String> plainAddresses, String saslAddress, Path segment) {
        this.plainAddresses = plainAddresses;
        this.saslAddress = saslAddress;
        this.segment = segment;
        ids.put("zero", Uuid.ZERO_UUID);
        for (int number = 0; number < 20; number++) {
            ids.put("id" + number, new Uuid(1, number));
        }
    }

    public static void main(String[] words) throws Exception {
        ControllerDecisions table =
            new ControllerDecisions(Map.of("admin", words[0], "controller", words[2]), words[1], Path.of(words[3]));
        table.print("the start", List.of());
        for (String line : Files.readAllLines(Path.of(words[4]))) {
            if (!line.isEmpty() && Character.isLetter(line.charAt(0))) {
                table.execute(line);
            }
        }
        for (Wire connection : table.connections.values()) {
            connection.close();
        }
    }

    private void execute(String line) throws Exception {
        String[] head = line.substring(0, line.indexOf('{')).split(" ");
        String[] body = line.substring(line.indexOf('{')).split(" until ");
        ApiKeys api = Arrays.stream(ApiKeys.values()).filter(it -> it.name.equals(head[0])).findAny().orElseThrow();
        short version = Short.parseShort(head[1]);
        String json = body[0];
        for (Map.Entry<Integer, Long> epoch : brokerEpochs.entrySet()) {
            json = json.replace("$epoch" + epoch.getKey(), epoch.getValue().toString());
        }
        ApiMessage request = RequestFromJson.build(api, version, json, ids);
        if (json.contains("hmac:'last'") && request instanceof RenewDelegationTokenRequestData renew) {
            renew.setHmac(lastToken);
        } else if (json.contains("hmac:'last'") && request instanceof ExpireDelegationTokenRequestData expire) {
            expire.setHmac(lastToken);
        }
        String user = head.length > 2 ? head[2] : api.inScope(ListenerType.BROKER) ? "admin" : "controller";
        Wire wire = connection(user);
        String awaited = body.length > 1 ? body[1] : "";
        ApiMessage[] response = new ApiMessage[1];
        try {
            Check.reaches(
                true, () -> json(response[0] = wire.ask(api, version, request), version).toString().contains(awaited), line);
        } catch (EOFException closed) {
            connections.remove(user).close();
            print(line + "\nthe connection is closed", List.of());
            return;
        }
        if (!awaited.isEmpty()) {
            // Kafka describes changes that it has not written yet. It responds to a change only after the earlier ones.
            String nothing = "{topicPartitions:[{topic:'absent',partitions:[0]}]}";
            connection("admin").ask(ApiKeys.ELECT_LEADERS, 2, RequestFromJson.build(ApiKeys.ELECT_LEADERS, 2, nothing, ids));
        }
        if (response[0] instanceof CreateDelegationTokenResponseData token && token.errorCode() == 0) {
            lastToken = token.hmac();
        }
        print(line, List.of(new ApiMessageAndVersion(response[0], version)));
    }

    private Wire connection(String user) throws Exception {
        if (!connections.containsKey(user) && plainAddresses.containsKey(user)) {
            connections.put(user, new Wire(plainAddresses.get(user)));
        } else if (!connections.containsKey(user)) {
            Wire wire = new Wire(saslAddress);
            wire.ask(ApiKeys.SASL_HANDSHAKE, 1, new SaslHandshakeRequestData().setMechanism("PLAIN"));
            byte[] login = ("\0" + user + "\0" + user).getBytes(StandardCharsets.UTF_8);
            wire.ask(ApiKeys.SASL_AUTHENTICATE, 2, new SaslAuthenticateRequestData().setAuthBytes(login));
            connections.put(user, wire);
        }
        return connections.get(user);
    }

    private void print(String heading, List<ApiMessageAndVersion> responses) throws Exception {
        List<ApiMessageAndVersion> messages = newRecords();
        messages.forEach(it -> learnIds(it.message()));
        messages.addAll(responses);
        List<String> lines = new ArrayList<>();
        for (ApiMessageAndVersion it : messages) {
            String text = masked(json(it.message(), it.version())).toString();
            for (Map.Entry<String, String> name : names.entrySet()) {
                text = text.replace(name.getKey(), name.getValue());
            }
            // A topic that is only validated has an id in the response.
            text = text.replaceAll("(\"topicId\":)\"(?!A{10})[\\w-]{22}\"", "$1\"random\"");
            // Kafka's denials describe the connection and its Java objects.
            text = text.replaceAll("Request Request\\([^\"]*\\) is not", "Request is not");
            if (heading.contains("'placed")) {
                text = text.replaceAll("(\"(replicas|isr|leader)\":\\[?|directory of )[12](,[12])?", "$1any");
            }
            lines.add(it.message().getClass().getSimpleName() + " " + it.version() + " " + text);
        }
        System.out.println(heading);
        lines.stream().sorted().forEach(System.out::println);
        System.out.println();
    }

    private List<ApiMessageAndVersion> newRecords() throws Exception {
        List<ApiMessageAndVersion> found = new ArrayList<>();
        ByteBuffer bytes = ByteBuffer.wrap(Files.readAllBytes(segment)).position(printedBytes).slice();
        for (RecordBatch batch : MemoryRecords.readableRecords(bytes).batches()) {
            printedBytes += batch.sizeInBytes();
            for (Record record : batch.isControlBatch() ? List.<Record>of() : batch) {
                found.add(MetadataRecordSerde.INSTANCE.read(new ByteBufferAccessor(record.value()), record.valueSize()));
            }
        }
        found.removeIf(it -> it.message() instanceof NoOpRecord);
        return found;
    }

    private void learnIds(ApiMessage record) {
        if (record instanceof TopicRecord topic) {
            ids.put(topic.name(), topic.topicId());
            names.put(topic.topicId().toString(), "id of " + topic.name());
        } else if (record instanceof RegisterBrokerRecord broker) {
            brokerEpochs.put(broker.brokerId(), broker.brokerEpoch());
            for (Uuid directory : broker.logDirs()) {
                if (!ids.containsValue(directory)) {
                    names.put(directory.toString(), "directory of " + broker.brokerId());
                }
            }
        } else if (record instanceof AccessControlEntryRecord acl) {
            names.put(acl.id().toString(), "ACL of " + acl.principal() + " on " + acl.resourceName());
        } else if (record instanceof DelegationTokenRecord token) {
            names.putIfAbsent(token.tokenId(), "token of " + token.owner());
        }
    }

    /** Kafka's converters leave out the tagged fields that they do not know. */
    private static JsonNode json(ApiMessage message, short version) throws Exception {
        Class<?> converter = Class.forName(message.getClass().getName() + "JsonConverter");
        return (JsonNode) converter.getMethod("write", message.getClass(), short.class).invoke(null, message, version);
    }

    /** Sorts lists of structures, which Kafka takes from hash tables. Lists of replicas keep their order. */
    private static JsonNode masked(JsonNode json) {
        json.forEach(ControllerDecisions::masked);
        if (json instanceof ObjectNode fields) {
            for (String name : VARYING) {
                if (fields.has(name) && !Set.of("", "0", "-1").contains(fields.get(name).asText())) {
                    fields.put(name, "varies");
                }
            }
        } else if (json instanceof ArrayNode list && list.path(0).isObject()) {
            List<JsonNode> elements = new ArrayList<>();
            list.forEach(elements::add);
            elements.sort(Comparator.comparing(it -> it.toString().replaceAll("\"[\\w-]{22}\"", "")));
            list.removeAll().addAll(elements);
        }
        return json;
    }
}
