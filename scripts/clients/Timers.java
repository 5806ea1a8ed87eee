import java.nio.charset.StandardCharsets;
import java.time.*;
import java.util.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

/** Schedules, replaces and cancels timers as timers.sh describes: Timers BROKER INPUT. */
public class Timers {
    static KafkaProducer<String, String> producer;
    static String input;

    public static void main(String[] args) {
        input = args[1];
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", args[0], "transactional.id", input), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        ZonedDateTime at = ZonedDateTime.now(ZoneId.of("Europe/Paris")).plusSeconds(10);

        producer.beginTransaction();
        send("a", "replaced", at.toInstant());
        send("b", "cancelled", at.toOffsetDateTime());
        send("c", "kept", at.plusSeconds(1));
        producer.commitTransaction();

        producer.beginTransaction();
        send("c", null, "never");
        send("d", "aborted", at);
        producer.flush();
        producer.abortTransaction();

        producer.beginTransaction();
        send("a", "replacement", at.toInstant().toEpochMilli());
        send("b", null, "never");
        producer.commitTransaction();
        producer.close();
    }

    static void send(String id, String value, Object at) {
        var record = new ProducerRecord<String, String>(input, value);
        record.headers().add("oncelog.at", at.toString().getBytes(StandardCharsets.UTF_8));
        record.headers().add("oncelog.timer", id.getBytes(StandardCharsets.UTF_8));
        producer.send(record);
    }
}
