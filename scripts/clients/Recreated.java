import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Commits an offset after its topic was replaced: Recreated BROKER consumer|transaction. It needs Kafka 4.4. */
public class Recreated {
    static String broker, how, name;
    static Admin admin;

    interface Step { void run() throws Exception; }

    public static void main(String[] args) throws Exception {
        broker = args[0];
        how = args[1];
        name = "java-" + how;
        admin = Admin.create(Map.of("bootstrap.servers", broker));
        fill();
        expect(0, readAndCommit(null));
        expect(1, readAndCommit(() -> {
            admin.deleteTopics(List.of(name)).all().get();
            fill();
        }));
        expect(0, readAndCommit(null));
        admin.close();
    }

    static void expect(long want, long got) {
        if (got != want) throw new AssertionError("the group begins at offset " + got + ", want " + want);
    }

    static KafkaProducer<String, String> producer(boolean transactional) {
        Map<String, Object> c = new HashMap<>(Map.of("bootstrap.servers", broker, "max.block.ms", 20000));
        if (transactional) c.put("transactional.id", name);
        return new KafkaProducer<>(c, new StringSerializer(), new StringSerializer());
    }

    static void fill() throws Exception {
        admin.createTopics(List.of(new NewTopic(name, Optional.of(1), Optional.empty()))).all().get();
        try (var producer = producer(false)) {
            for (int i = 0; i < 20; i++) producer.send(new ProducerRecord<>(name, "record"));
        }
    }

    /**
     * Reads one record, replaces the topic if there is such a step, and commits. The consumer still has records then,
     * so that it sends no fetch, from which it would learn the new id. Returns the offset of the record.
     */
    static long readAndCommit(Step replace) throws Exception {
        boolean transactional = how.equals("transaction");
        TopicPartition partition = new TopicPartition(name, 0);
        Map<String, Object> c = Map.of("bootstrap.servers", broker, "group.id", name, "enable.auto.commit", false, "max.poll.records", 1,
            "auto.offset.reset", "earliest", "allow.auto.create.topics", false, "group.protocol", transactional ? "classic" : how);
        try (var consumer = new KafkaConsumer<>(c, new StringDeserializer(), new StringDeserializer()); var producer = producer(transactional)) {
            consumer.assign(List.of(partition));
            ConsumerRecords<String, String> records = ConsumerRecords.empty();
            while (records.isEmpty()) records = consumer.poll(Duration.ofSeconds(1));
            if (transactional) {
                producer.initTransactions();
                producer.partitionsFor(name); // The producer commits by the id that it knows.
                producer.beginTransaction();
            }
            long offset = records.iterator().next().offset();
            Map<TopicPartition, OffsetAndMetadata> next = Map.of(partition, new OffsetAndMetadata(offset + 1));
            if (replace != null) replace.run();
            try {
                if (transactional) {
                    producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
                    producer.commitTransaction();
                } else {
                    consumer.commitSync(next, Duration.ofSeconds(10));
                }
            } catch (KafkaException e) {
                if (replace == null) throw e;
                System.out.println("the commit for the deleted topic fails: " + e);
                producer.close(Duration.ZERO);
            }
            return offset;
        }
    }
}
