package check;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.LocalTime;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Starts a client for each line of its input. See TestOutages in internal/test/clusterchaos.
 *
 * Usage: Outages HOST:PORT,...
 */
public record Outages(String name, String topic, Map<String, Object> settings) {
    static final Duration POLL = Duration.ofSeconds(1);

    public static void main(String[] a) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] words = line.split(" ");
            Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", a[0], "client.id", words[0], "metadata.max.age.ms", "5000"));
            for (int i = 3; i < words.length; i++) {
                String[] setting = words[i].split("=", 2);
                settings.put(setting[0], setting[1]);
            }
            Outages client = new Outages(words[0], words[2], settings);
            Map<String, Runnable> kinds = Map.of("producer", client::produce, "consumer", client::consume, "share", client::share);
            new Thread(kinds.get(words[1]), words[0]).start();
        });
    }

    /** Prints a key, or logs an error. */
    void report(String key, Exception error) {
        if (error == null) System.out.println(name + " " + key);
        else System.err.println(LocalTime.now() + " " + name + ": " + error);
    }

    /** Runs a step twice a second, also after an error. */
    void repeat(Runnable step) {
        for (;;) {
            try {
                step.run();
            } catch (KafkaException e) {
                report(null, e);
            }
            try {
                Thread.sleep(500);
            } catch (InterruptedException e) {
                return;
            }
        }
    }

    void produce() {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        repeat(() -> {
            String key = name + "/" + System.currentTimeMillis();
            producer.send(new ProducerRecord<>(topic, key, key), (stored, error) -> report(key, error));
        });
    }

    void consume() {
        settings.put("group.id", name);
        settings.put("auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        if (!topic.startsWith("^")) consumer.subscribe(List.of(topic));
        else if ("consumer".equals(settings.get("group.protocol"))) consumer.subscribe(new SubscriptionPattern(topic));
        else consumer.subscribe(Pattern.compile(topic));
        repeat(() -> consumer.poll(POLL).forEach(r -> report(r.key(), null)));
    }

    void share() {
        settings.put("group.id", name);
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        repeat(() -> consumer.poll(POLL).forEach(r -> report(r.key(), null)));
    }
}
