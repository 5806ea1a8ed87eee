package check;

import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/** The broker under test: topics, clients and records of the cases, and what they assert. */
final class Broker {
    static String boot;
    static Admin admin;
    static final String run = Long.toString(System.currentTimeMillis() % 1000000000L, 36);
    static final short replication = Short.parseShort(System.getenv().getOrDefault("REPLICATION", "1"));
    static int seq;
    static Throwable created;

    interface Case { void run() throws Exception; }

    static String topic(int parts, String... cfg) throws Exception {
        String t = "sem-" + run + "-" + seq++;
        Map<String, String> m = new HashMap<>();
        for (int i = 0; i < cfg.length; i += 2) m.put(cfg[i], cfg[i + 1]);
        try { admin.createTopics(List.of(new NewTopic(t, parts, replication).configs(m))).all().get(); } catch (ExecutionException e) { created = e.getCause(); }
        for (int i = 0; i < 100; i++) {
            try { if (admin.describeTopics(List.of(t)).allTopicNames().get().get(t).partitions().size() == parts) return t; } catch (ExecutionException e) { Thread.sleep(50); }
        }
        throw new AssertionError("no topic: " + created);
    }

    static String id() { return "txn-" + run + "-" + seq++; }

    static KafkaProducer<String, String> producer(String id, Object... cfg) {
        Properties c = new Properties();
        c.put("bootstrap.servers", boot);
        c.put("max.block.ms", 20000);
        c.put("delivery.timeout.ms", 30000);
        c.put("request.timeout.ms", 10000);
        if (id != null) { c.put("transactional.id", id); c.put("transaction.timeout.ms", 60000); }
        for (int i = 0; i < cfg.length; i += 2) c.put(cfg[i], cfg[i + 1]);
        return new KafkaProducer<>(c, new StringSerializer(), new StringSerializer());
    }

    static KafkaProducer<String, String> ready(String id, Object... cfg) {
        KafkaProducer<String, String> p = producer(id, cfg);
        p.initTransactions();
        return p;
    }

    static KafkaConsumer<String, String> consumer(String iso, String group, Object... cfg) {
        Properties c = new Properties();
        c.put("bootstrap.servers", boot);
        c.put("isolation.level", iso);
        c.put("enable.auto.commit", "false");
        c.put("auto.offset.reset", "earliest");
        if (group != null) c.put("group.id", group);
        for (int i = 0; i < cfg.length; i += 2) c.put((String) cfg[i], cfg[i + 1]);
        return new KafkaConsumer<>(c, new StringDeserializer(), new StringDeserializer());
    }

    static final String RC = "read_committed", RU = "read_uncommitted";

    static void put(KafkaProducer<String, String> p, String t, int part, String... vals) {
        for (String v : vals) p.send(new ProducerRecord<>(t, part, null, v));
        p.flush();
    }

    /** Values from offset on, until the consumer's own end of the partition. */
    static List<String> read(String iso, String t, int part, long from) {
        TopicPartition tp = new TopicPartition(t, part);
        try (var c = consumer(iso, null)) {
            c.assign(List.of(tp));
            c.seek(tp, from);
            long end = c.endOffsets(List.of(tp)).get(tp), stop = System.currentTimeMillis() + 15000;
            List<String> out = new ArrayList<>();
            while (c.position(tp) < end && System.currentTimeMillis() < stop)
                for (var r : c.poll(Duration.ofMillis(200))) out.add(r.value());
            that("position reaches the end " + end + ", is " + c.position(tp), c.position(tp) >= end);
            return out;
        }
    }

    static List<String> read(String iso, String t) { return read(iso, t, 0, 0); }

    static long end(String iso, String t, int part) {
        TopicPartition tp = new TopicPartition(t, part);
        try (var c = consumer(iso, null)) { return c.endOffsets(List.of(tp)).get(tp); }
    }

    static void eq(String what, Object want, Object got) {
        if (!Objects.equals(want, got)) throw new AssertionError(what + ": want " + want + ", got " + got);
    }

    static void that(String what, boolean b) { if (!b) throw new AssertionError(what); }

    static Throwable root(Throwable e) {
        while (e instanceof ExecutionException && e.getCause() != null) e = e.getCause();
        return e;
    }

    @SafeVarargs
    static Throwable fails(String what, Case c, Class<? extends Throwable>... want) throws Exception {
        try { c.run(); } catch (Throwable e) {
            Throwable x = root(e);
            for (Class<?> w : want) if (w == x.getClass()) return x;
            throw new AssertionError(what + ": want " + Arrays.stream(want).map(Class::getSimpleName).toList() + ", got " + chain(e), e);
        }
        throw new AssertionError(what + ": want " + want[0].getSimpleName() + ", got success");
    }

    static String chain(Throwable e) {
        StringBuilder s = new StringBuilder();
        for (; e != null; e = e.getCause()) s.append(s.length() > 0 ? " <- " : "").append(e.getClass().getSimpleName()).append('(').append(e.getMessage()).append(')');
        return s.toString();
    }

    static void await(String what, Case c) throws Exception {
        long stop = System.currentTimeMillis() + 40000;
        for (;;) {
            try { c.run(); return; } catch (AssertionError e) { if (System.currentTimeMillis() > stop) throw new AssertionError(what + ": " + e.getMessage()); }
            Thread.sleep(100);
        }
    }

    /** A commit is answered before its markers are in the log, so what follows it is awaited. */
    static void reads(String what, List<String> want, String t, int part, long from) throws Exception {
        await(what, () -> { eq("last stable offset", end(RU, t, part), end(RC, t, part)); eq("read", want, read(RC, t, part, from)); });
    }

    static void reads(String what, List<String> want, String t) throws Exception { reads(what, want, t, 0, 0); }

    static Map<TopicPartition, OffsetAndMetadata> at(String t, long o) { return Map.of(new TopicPartition(t, 0), new OffsetAndMetadata(o, "m" + o)); }

    static Long committed(String g, String t) {
        try (var c = consumer(RC, g)) {
            var m = c.committed(Set.of(new TopicPartition(t, 0)), Duration.ofSeconds(10)).get(new TopicPartition(t, 0));
            return m == null ? null : m.offset();
        }
    }

    static String state(String id) throws Exception {
        return admin.describeTransactions(List.of(id)).description(id).get().state().toString();
    }
}
