package check;

import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes numbered transactions to all partitions of a topic until it is killed, and aborts every fifth. It
 * prints the number of each one that is committed. It keeps its producer until that gets an error.
 *
 * Usage: Book HOST:PORT TOPIC PARTITIONS
 */
public final class Book {
    public static void main(String[] a) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", a[0], "transactional.id", a[1]);
        int partitions = Integer.parseInt(a[2]);
        int number = 0;
        for (;;) {
            var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            try {
                producer.initTransactions();
                for (;;) transact(producer, a[1], partitions, number++);
            } catch (KafkaException e) {
                System.err.println("start again after: " + e);
                producer.close(Duration.ZERO);
            }
        }
    }

    static void transact(KafkaProducer<String, String> producer, String topic, int partitions, int number) throws InterruptedException {
        producer.beginTransaction();
        for (int i = 0; i < partitions; i++) {
            producer.send(new ProducerRecord<>(topic, i, null, Integer.toString(number)));
            if (i == partitions / 2) { // The site may be lost between the two halves.
                producer.flush();
                Thread.sleep(10);
            }
        }
        if (number % 5 == 4) {
            producer.abortTransaction();
        } else {
            producer.commitTransaction();
            System.out.println(number);
        }
    }
}
