import java.time.Duration;
import java.util.*;
import java.util.stream.IntStream;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Prints the partition, offset, timestamp and checksum of each committed record, until a little after so many records.
 * It prints errors to stderr. Arguments: HOST:PORT TOPIC PARTITIONS RECORDS.
 */
public class Damaged {
    static final long LINGER_MILLIS = 3000;

    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "isolation.level", "read_committed",
            "auto.offset.reset", "earliest", "check.crcs", false);
        int missing = Integer.parseInt(args[3]);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(IntStream.range(0, Integer.parseInt(args[2])).mapToObj(i -> new TopicPartition(args[1], i)).toList());
            for (long end = Long.MAX_VALUE; System.currentTimeMillis() < end; ) {
                try {
                    for (var record : consumer.poll(Duration.ofMillis(200))) {
                        CRC32 checksum = new CRC32();
                        checksum.update(record.value());
                        System.out.println(record.partition() + " " + record.offset() + " " + record.timestamp() + " " + checksum.getValue());
                        missing--;
                        if (missing == 0) end = System.currentTimeMillis() + LINGER_MILLIS;
                    }
                } catch (KafkaException e) {
                    System.err.println(e);
                    Thread.sleep(10);
                }
            }
        }
    }
}
