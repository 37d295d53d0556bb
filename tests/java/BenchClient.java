import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.HdrHistogram.Histogram;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs the loads of bench-compare with Kafka's Java client. One JVM runs all loads, so that it stays warm.
 *
 * <p>Each line of the standard input is a load in JSON. For each, three lines are printed: "measuring" when its
 * warm-up is over, its result in JSON after the last response, and "closed" when its clients are closed. The caller
 * reads the brokers' CPU time at the first two. An error ends the program.
 */
public final class BenchClient {
    private static final ObjectMapper JSON =
        new ObjectMapper().setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
    private static final long SECOND_NS = TimeUnit.SECONDS.toNanos(1);
    /** How long a consumer may go without a record. */
    private static final long STALL_NS_MAX = 60 * SECOND_NS;

    /** A rate of 0 is the highest rate. The load ends after its records or its duration, whichever is first. */
    public record ProduceLoad(
        String bootstrapServer, String topic, int producers, int recordBytes, int batchBytes, long lingerMs,
        boolean oneRecordInFlight, long rate, long records, long warmUpNs, long durationNs) {}

    public record ConsumeLoad(String bootstrapServer, String topic, int passes) {}

    /** Latencies begin at the intended send time if there is a rate. Only `recordsEver` includes the warm-up. */
    public record ProduceResult(
        long records, long recordsEver, long retries, double seconds, double[] latenciesMs,
        double[] longestMsBySecond) {}

    public record ConsumeResult(long records, long valueBytes, double seconds) {}

    private BenchClient() {}

    public static void main(String[] arguments) {
        try (var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                JsonNode load = JSON.readTree(line);
                if (load.has("produce")) {
                    new ProduceRun(JSON.treeToValue(load.get("produce"), ProduceLoad.class)).run();
                } else {
                    consume(JSON.treeToValue(load.get("consume"), ConsumeLoad.class));
                }
                System.out.println("closed");
            }
        } catch (IOException | InterruptedException | RuntimeException error) {
            fail(error);
        }
    }

    private static void fail(Exception error) {
        error.printStackTrace();
        System.out.println("failed: " + error);
        Runtime.getRuntime().halt(1);
    }

    /** The producers of one load. */
    private static final class ProduceRun {
        /** p50, p99, p99.9 and the maximum. */
        private static final double[] PERCENTILES = {50, 99, 99.9, 100};

        private final ProduceLoad load;
        private final byte[] value;
        private final List<MeasuredProducer> producers = new ArrayList<>();
        private final CountDownLatch closedLoopsEnded;
        private final long begin;
        private final long measuredFrom;
        private boolean isMeasuring;

        ProduceRun(ProduceLoad load) {
            this.load = load;
            value = new byte[load.recordBytes()];
            new Random(1).nextBytes(value);
            for (int i = 0; i < load.producers(); i++) {
                producers.add(new MeasuredProducer(i));
            }
            closedLoopsEnded = new CountDownLatch(load.producers());
            begin = System.nanoTime();
            measuredFrom = begin + load.warmUpNs();
        }

        void run() throws IOException, InterruptedException {
            announceIfDue(System.nanoTime());
            if (load.oneRecordInFlight() && load.rate() == 0) {
                producers.forEach(MeasuredProducer::sendAndRepeat);
                waitUntil(measuredFrom);
                announceIfDue(measuredFrom);
                closedLoopsEnded.await();
            } else {
                sendInTurn();
            }
            if (!isMeasuring) {
                throw new IllegalStateException("the load ended during its warm-up");
            }
            producers.forEach(producer -> producer.kafka.flush());
            System.out.println(JSON.writeValueAsString(result()));
            producers.forEach(producer -> producer.kafka.close());
        }

        /** With a rate, a record that is sent late keeps its intended time. */
        private void sendInTurn() {
            for (long i = 0; i < load.records(); i++) {
                long start = load.rate() == 0 ? System.nanoTime() : begin + (long) (i * 1e9 / load.rate());
                if (isOver(start)) {
                    return;
                }
                if (load.rate() > 0) {
                    waitUntil(start);
                }
                announceIfDue(start);
                MeasuredProducer producer = producers.get((int) (i % producers.size()));
                producer.kafka.send(producer.nextRecord(), (metadata, error) -> producer.count(start, error));
            }
        }

        private boolean isOver(long time) {
            return time - measuredFrom >= load.durationNs();
        }

        private void announceIfDue(long time) {
            if (!isMeasuring && time - measuredFrom >= 0) {
                isMeasuring = true;
                System.out.println("measuring");
            }
        }

        private static void waitUntil(long time) {
            for (long left = time - System.nanoTime(); left > 0; left = time - System.nanoTime()) {
                LockSupport.parkNanos(left);
            }
        }

        private ProduceResult result() {
            double seconds = (System.nanoTime() - measuredFrom) / 1e9;
            Histogram latenciesUs = new Histogram(3);
            double[] longestMs = new double[(int) seconds + 1];
            long records = 0;
            long recordsEver = 0;
            long retries = 0;
            for (MeasuredProducer producer : producers) {
                latenciesUs.add(producer.latenciesUs);
                records += producer.records;
                recordsEver += producer.recordsEver;
                retries += producer.retries();
                for (int second = 0; second < producer.longestNs.size(); second++) {
                    longestMs[second] = Math.max(longestMs[second], producer.longestNs.get(second)[0] / 1e6);
                }
            }
            double[] latenciesMs = new double[PERCENTILES.length];
            for (int i = 0; i < PERCENTILES.length; i++) {
                latenciesMs[i] = latenciesUs.getValueAtPercentile(PERCENTILES[i]) / 1e3;
            }
            return new ProduceResult(records, recordsEver, retries, seconds, latenciesMs, longestMs);
        }

        /** A producer with its counts. Only its own sender thread writes them, in callbacks. */
        private final class MeasuredProducer {
            final KafkaProducer<byte[], byte[]> kafka;
            final Histogram latenciesUs = new Histogram(3);
            /** For each measured second, the longest latency that ended in it. */
            final List<long[]> longestNs = new ArrayList<>();
            long records;
            long recordsEver;
            private final int partitions;
            private int partition;

            MeasuredProducer(int number) {
                Properties settings = new Properties();
                settings.put(ProducerConfig.BOOTSTRAP_SERVERS_CONFIG, load.bootstrapServer());
                settings.put(ProducerConfig.BATCH_SIZE_CONFIG, load.batchBytes());
                settings.put(ProducerConfig.LINGER_MS_CONFIG, load.lingerMs());
                if (load.oneRecordInFlight()) {
                    settings.put(ProducerConfig.MAX_IN_FLIGHT_REQUESTS_PER_CONNECTION, 1);
                }
                kafka = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
                partitions = kafka.partitionsFor(load.topic()).size();
                partition = number % partitions;
            }

            ProducerRecord<byte[], byte[]> nextRecord() {
                partition = (partition + 1) % partitions;
                return new ProducerRecord<>(load.topic(), partition, null, value);
            }

            /** The next record is sent from the callback, which saves a thread and a switch to it. */
            void sendAndRepeat() {
                long start = System.nanoTime();
                if (isOver(start)) {
                    closedLoopsEnded.countDown();
                    return;
                }
                try {
                    kafka.send(nextRecord(), (metadata, error) -> {
                        count(start, error);
                        sendAndRepeat();
                    });
                } catch (RuntimeException error) {
                    // The client would only log the exception of a callback.
                    fail(error);
                }
            }

            void count(long start, Exception error) {
                if (error != null) {
                    fail(error);
                }
                long now = System.nanoTime();
                recordsEver++;
                if (now - measuredFrom >= 0) {
                    records++;
                }
                if (start - measuredFrom >= 0) {
                    latenciesUs.recordValue((now - start) / 1000);
                    int second = (int) ((now - measuredFrom) / SECOND_NS);
                    while (longestNs.size() <= second) {
                        longestNs.add(new long[1]);
                    }
                    long[] longest = longestNs.get(second);
                    longest[0] = Math.max(longest[0], now - start);
                }
            }

            long retries() {
                return kafka.metrics().entrySet().stream()
                    .filter(metric -> metric.getKey().group().equals("producer-metrics"))
                    .filter(metric -> metric.getKey().name().equals("record-retry-total"))
                    .mapToLong(metric -> ((Number) metric.getValue().metricValue()).longValue())
                    .sum();
            }
        }
    }

    private static void consume(ConsumeLoad load) throws IOException {
        Properties settings = new Properties();
        settings.put(ConsumerConfig.BOOTSTRAP_SERVERS_CONFIG, load.bootstrapServer());
        // The poll that returns a pass's last records has already sent a fetch at the log's end. The next pass
        // waits for it.
        settings.put(ConsumerConfig.FETCH_MAX_WAIT_MS_CONFIG, 1);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            List<TopicPartition> all = consumer.partitionsFor(load.topic()).stream()
                .map(partition -> new TopicPartition(load.topic(), partition.partition()))
                .toList();
            consumer.assign(all);
            Map<TopicPartition, Long> firsts = consumer.beginningOffsets(all);
            Map<TopicPartition, Long> ends = consumer.endOffsets(all);
            long recordsOfPass = all.stream().mapToLong(it -> ends.get(it) - firsts.get(it)).sum();
            System.out.println("measuring");
            long begin = System.nanoTime();
            long valueBytes = 0;
            for (int pass = 0; pass < load.passes(); pass++) {
                valueBytes += readOnce(consumer, firsts, ends);
            }
            double seconds = (System.nanoTime() - begin) / 1e9;
            var result = new ConsumeResult(recordsOfPass * load.passes(), valueBytes, seconds);
            System.out.println(JSON.writeValueAsString(result));
        }
    }

    /** Reads each offset once, and returns the size of the values. */
    private static long readOnce(
        KafkaConsumer<byte[], byte[]> consumer, Map<TopicPartition, Long> firsts, Map<TopicPartition, Long> ends) {
        Map<TopicPartition, Long> next = new HashMap<>(firsts);
        consumer.resume(firsts.keySet());
        firsts.forEach(consumer::seek);
        long valueBytes = 0;
        long lastRecordAt = System.nanoTime();
        while (!next.equals(ends)) {
            ConsumerRecords<byte[], byte[]> polled = consumer.poll(Duration.ofSeconds(1));
            for (TopicPartition partition : polled.partitions()) {
                long offset = next.get(partition);
                for (ConsumerRecord<byte[], byte[]> record : polled.records(partition)) {
                    if (record.offset() != offset++) {
                        throw new IllegalStateException(partition + " lacks offset " + (offset - 1));
                    }
                    valueBytes += record.value().length;
                }
                next.put(partition, offset);
                lastRecordAt = System.nanoTime();
                // A fetch for finished partitions alone would wait at the broker, and hold up the others.
                if (offset == ends.get(partition)) {
                    consumer.pause(List.of(partition));
                }
            }
            if (System.nanoTime() - lastRecordAt > STALL_NS_MAX) {
                throw new IllegalStateException("no records arrive at " + next + ", before the ends " + ends);
            }
        }
        return valueBytes;
    }
}
