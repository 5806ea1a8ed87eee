package check;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.*;

/**
 * Kafka Streams restores a table from a changelog whose broker was killed while it compacted it.
 *
 * Usage: StreamsRestore HOST:PORT DATA PIDFILE RESTART KILLS
 *
 * An application under exactly_once_v2 sums numbers by key, and deletes a key for the number 0.
 * The broker, whose process is in PIDFILE, is killed when its cleaner has unfinished files of the
 * changelog in the directory DATA, and started by the command RESTART. Only a kill that leaves such
 * a file counts. Then a new application without state restores the table. The process exits 0 only
 * if the table is right, and if less than half of the updates were left to restore it from.
 */
public final class StreamsRestore {
    static final String INPUT = "restore-in", APP = "restore", STORE = "sums", CHANGELOG = APP + "-" + STORE + "-changelog";
    static final int KEYS = 2000;
    static final Duration LIMIT = Duration.ofMinutes(5);

    final String boot;
    final Map<String, Long> want = new HashMap<>();
    final Random random = new Random(1);
    final AtomicLong restored = new AtomicLong();
    volatile boolean feeding = true;
    volatile Exception refused;
    long sent;

    StreamsRestore(String boot) { this.boot = boot; }

    public static void main(String[] a) {
        try {
            new StreamsRestore(a[0]).run(Path.of(a[1], CHANGELOG + "-0"), Path.of(a[2]), a[3], Integer.parseInt(a[4]));
        } catch (Throwable e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    void run(Path changelog, Path pidFile, String restart, int kills) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", boot))) {
            admin.createTopics(List.of(new NewTopic(INPUT, 1, Broker.replication))).all().get();
            KafkaStreams first = start();
            Thread feeder = new Thread(this::feed);
            feeder.start();
            for (int hits = 0, tries = 1; hits < kills; tries++) {
                if (tries > 10 * kills) throw new AssertionError("only " + hits + " kills came during cleaning");
                Thread.sleep(3000 + random.nextInt(2000));
                await("the cleaner writes", () -> cleaning(changelog));
                ProcessHandle.of(Long.parseLong(Files.readString(pidFile).trim())).orElseThrow().destroyForcibly();
                Thread.sleep(200);
                if (cleaning(changelog)) hits++;
                if (new ProcessBuilder(restart).inheritIO().start().waitFor() != 0) throw new AssertionError("the broker does not start");
                System.out.printf("kill %d, %d of them during cleaning%n", tries, hits);
            }
            feeding = false;
            feeder.join();
            if (refused != null) throw refused;
            TopicPartition in = new TopicPartition(INPUT, 0);
            await("all input is committed", () -> {
                var committed = admin.listConsumerGroupOffsets(APP).partitionsToOffsetAndMetadata().get().get(in);
                Thread.sleep(200);
                return committed != null && committed.offset() == sent;
            });
            first.close();
        }
        Thread.sleep(5000); // for the cleaner
        restored.set(0);
        try (KafkaStreams second = start()) {
            Map<String, Long> got = table(second);
            System.out.printf("%d updates; %d keys restored from %d records%n", sent, got.size(), restored.get());
            Set<String> keys = new TreeSet<>(want.keySet());
            keys.addAll(got.keySet());
            for (String k : keys)
                if (!Objects.equals(got.get(k), want.get(k))) throw new AssertionError(k + " is " + got.get(k) + ", want " + want.get(k));
            if (restored.get() == 0 || restored.get() > sent / 2) throw new AssertionError("the changelog is not compacted");
        }
    }

    /** Starts the application with an empty directory for its state. */
    KafkaStreams start() throws IOException {
        StreamsBuilder b = new StreamsBuilder();
        b.stream(INPUT, Consumed.with(Serdes.String(), Serdes.Long())).groupByKey().aggregate(() -> 0L, (k, n, sum) -> n == 0 ? null : (Long) (sum + n),
            Materialized.<String, Long>as(Stores.inMemoryKeyValueStore(STORE)).withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()).withCachingDisabled()
                .withLoggingEnabled(Map.of("segment.ms", "500", "min.cleanable.dirty.ratio", "0.01", "delete.retention.ms", "2000")));
        Properties c = new Properties();
        c.putAll(Map.of("application.id", APP, "bootstrap.servers", boot, "processing.guarantee", StreamsConfig.EXACTLY_ONCE_V2, "replication.factor", (int) Broker.replication,
            "state.dir", Files.createTempDirectory("streams-restore").toString(), "session.timeout.ms", 6000, "heartbeat.interval.ms", 1500));
        KafkaStreams streams = new KafkaStreams(b.build(), c);
        streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.setGlobalStateRestoreListener(new StateRestoreListener() {
            @Override public void onRestoreStart(TopicPartition p, String store, long from, long to) {}
            @Override public void onBatchRestored(TopicPartition p, String store, long end, long records) { restored.addAndGet(records); }
            @Override public void onRestoreEnd(TopicPartition p, String store, long records) {}
        });
        streams.start();
        return streams;
    }

    /** Sends about 2000 numbers a second, and computes the table. */
    void feed() {
        Random r = new Random(2);
        try (var p = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", boot, "delivery.timeout.ms", 600_000), new StringSerializer(), new LongSerializer())) {
            while (feeding) {
                String key = "k" + r.nextInt(KEYS);
                long n = r.nextInt(30);
                p.send(new ProducerRecord<>(INPUT, key, n), (m, e) -> { if (e != null) refused = e; });
                if (n == 0) want.remove(key);
                else want.merge(key, n, Long::sum);
                if (++sent % 20 == 0) Thread.sleep(10);
            }
        } catch (Exception e) {
            refused = e;
        }
    }

    static Map<String, Long> table(KafkaStreams streams) throws Exception {
        Map<String, Long> got = new HashMap<>();
        await("the table is restored", () -> {
            if (streams.state() != KafkaStreams.State.RUNNING) return false;
            got.clear();
            try (var all = streams.store(StoreQueryParameters.fromNameAndType(STORE, QueryableStoreTypes.<String, Long>keyValueStore())).all()) {
                all.forEachRemaining(e -> got.put(e.key, e.value));
                return true;
            } catch (InvalidStateStoreException e) {
                return false;
            }
        });
        return got;
    }

    /** Reports whether a partition has a file that the cleaner has not finished. */
    static boolean cleaning(Path dir) throws IOException {
        if (!Files.isDirectory(dir)) return false;
        try (var files = Files.list(dir)) {
            return files.anyMatch(f -> f.toString().endsWith(".cleaned") || f.toString().endsWith(".swap"));
        } catch (UncheckedIOException e) {
            throw e.getCause();
        }
    }

    static void await(String what, Callable<Boolean> holds) throws Exception {
        for (long until = System.nanoTime() + LIMIT.toNanos(); !holds.call(); Thread.sleep(2))
            if (System.nanoTime() > until) throw new AssertionError("not within " + LIMIT + ": " + what);
    }
}
