package check;

import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces at full speed with the default settings, which are idempotent. graceful.sh describes the input and the output.
 *
 * Usage: Flood HOST:PORT TOPIC
 */
public final class Flood {
    static final String PADDING = "x".repeat(1000);

    public static void main(String[] a) {
        String topic = a[1];
        Scanner targets = new Scanner(System.in);
        int sent = 0;
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", a[0]), new StringSerializer(), new StringSerializer())) {
            while (targets.hasNextInt()) {
                int target = targets.nextInt();
                for (; sent < target; sent++) {
                    int number = sent;
                    producer.send(new ProducerRecord<>(topic, number % 4, null, number + PADDING), (stored, failure) -> report(number, failure));
                }
                producer.flush();
            }
        }
    }

    static void report(int number, Exception failure) {
        if (failure != null) {
            failure.printStackTrace();
            System.exit(1);
        }
        if (number % 1000 == 999) System.out.println(number + 1);
    }
}
