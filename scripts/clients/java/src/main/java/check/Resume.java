package check;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs a consumer and a transactional producer until it is killed. It prints "consumer MS" with the time
 * of the newest record that was read, and "producer MS" with the time at which a committed transaction
 * began. Settings that are not named keep their defaults.
 *
 * Usage: Resume HOST:PORT,... NAME FROM TO [SETTING=VALUE...]
 */
public final class Resume {
    public static void main(String[] a) throws InterruptedException {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", a[0]));
        for (int i = 4; i < a.length; i++) {
            String[] setting = a[i].split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        new Thread(() -> consume(with(settings, "group.id", a[1]), a[2])).start();
        for (;;) {
            try (var producer = new KafkaProducer<>(with(settings, "transactional.id", a[1]), new StringSerializer(), new StringSerializer())) {
                producer.initTransactions();
                for (;; Thread.sleep(100)) transact(producer, a[3]);
            } catch (KafkaException e) {
                System.err.println("start again after: " + e);
            }
        }
    }

    static Map<String, Object> with(Map<String, Object> settings, String name, String value) {
        Map<String, Object> all = new HashMap<>(settings);
        all.put(name, value);
        return all;
    }

    static void consume(Map<String, Object> settings, String topic) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (;;) {
                long newest = 0;
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(500))) newest = Math.max(newest, r.timestamp());
                if (newest > 0) System.out.println("consumer " + newest);
            }
        }
    }

    static void transact(KafkaProducer<String, String> producer, String topic) {
        long begin = System.currentTimeMillis();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, "java"));
        for (;;) {
            try {
                producer.commitTransaction();
                System.out.println("producer " + begin);
                return;
            } catch (TimeoutException e) {
                System.err.println("commit again after: " + e);
            }
        }
    }
}
