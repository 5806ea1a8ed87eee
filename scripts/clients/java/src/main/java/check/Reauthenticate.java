package check;

import java.io.IOException;
import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Passes records through a topic until a producer and the member of a group have each renewed two
 * sessions. Arguments: PROPERTIES_FILE TOPIC.
 */
public final class Reauthenticate {
    private Reauthenticate() {}

    public static void main(String[] args) throws IOException, InterruptedException, ExecutionException {
        Properties settings = new Properties();
        try (Reader file = Files.newBufferedReader(Path.of(args[0]))) {
            settings.load(file);
        }
        String topic = args[1];
        settings.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
        // Java never renews a token that expires while the client starts. On a busy machine, loading the classes takes that long.
        new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer()).close();
        Instant end = Instant.now().plusSeconds(120);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (int i = 0; Math.min(renewals(producer.metrics()), renewals(consumer.metrics())) < 2; i++) {
                String value = Integer.toString(i);
                producer.send(new ProducerRecord<>(topic, value)).get();
                ConsumerRecords<String, String> read = consumer.poll(Duration.ofSeconds(60));
                if (read.count() != 1 || !read.iterator().next().value().equals(value) || Instant.now().isAfter(end)) {
                    throw new IllegalStateException("record " + i + " did not arrive once and in time");
                }
                Thread.sleep(200);
            }
        }
    }

    /** Returns the successful renewals of a client, and throws if one has failed. */
    private static double renewals(Map<MetricName, ? extends Metric> metrics) {
        if (total(metrics, "failed-reauthentication-total") > 0) {
            throw new IllegalStateException("a renewal has failed");
        }
        return total(metrics, "successful-reauthentication-total");
    }

    private static double total(Map<MetricName, ? extends Metric> metrics, String name) {
        return metrics.values().stream()
                .filter(metric -> metric.metricName().name().equals(name))
                .mapToDouble(metric -> (Double) metric.metricValue())
                .sum();
    }
}
