package check;

import static check.Broker.*;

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

/**
 * What the Java client's public API promises about transactions, with every
 * outcome asserted. Usage: TxnSemantics HOST:PORT [name-part ...]
 * The environment's RESTART, a shell command that restarts the broker and returns
 * when it is up again, adds the cases that need it. Ends with 'N passed, N failed'.
 */
public final class TxnSemantics {
    static final Map<String, Case> cases = new LinkedHashMap<>();

    public static void main(String[] a) throws Exception {
        boot = a[0];
        admin = Admin.create(Map.of("bootstrap.servers", boot, "default.api.timeout.ms", "30000"));
        int ok = 0, bad = 0;
        register();
        for (var e : cases.entrySet()) {
            if (a.length > 1 && Arrays.stream(a).skip(1).noneMatch(e.getKey()::contains)) continue;
            long t0 = System.currentTimeMillis();
            String res;
            Throwable[] got = new Throwable[1];
            Thread t = new Thread(() -> { try { e.getValue().run(); } catch (Throwable x) { got[0] = x; } });
            t.setDaemon(true);
            t.start();
            t.join(90000);
            if (t.isAlive()) { res = "hangs at " + Arrays.stream(t.getStackTrace()).filter(s -> s.getClassName().startsWith("check")).findFirst().orElse(null); }
            else res = got[0] == null ? null : got[0] + " at " + Arrays.stream(got[0].getStackTrace()).filter(s -> s.getClassName().startsWith("check") && !s.getMethodName().matches("eq|is|that|fails")).findFirst().map(s -> "" + s.getLineNumber()).orElse("?");
            if (res == null) ok++; else bad++;
            System.out.printf("%s %-34s %5d ms%s%n", res == null ? "ok  " : "FAIL", e.getKey(), System.currentTimeMillis() - t0, res == null ? "" : "  " + res);
        }
        System.out.printf("%d passed, %d failed%n", ok, bad);
        System.exit(bad == 0 ? 0 : 1);
    }

    // ---- the cases ----

    static void register() {
        cases.put("create_topics_answer", () -> {
            String t = "sem-" + run + "-" + seq++;
            var r = admin.createTopics(List.of(new NewTopic(t, 2, replication).configs(Map.of("max.message.bytes", "2000"))));
            r.all().get();
            eq("partitions", 2, r.numPartitions(t).get());
            eq("replication", (int) replication, r.replicationFactor(t).get());
            eq("config", "2000", r.config(t).get().get("max.message.bytes").value());
            eq("its source", ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG, r.config(t).get().get("max.message.bytes").source());
            that("topic id", !r.topicId(t).get().equals(org.apache.kafka.common.Uuid.ZERO_UUID));
            fails("again", () -> admin.createTopics(List.of(new NewTopic(t, 2, replication))).all().get(), TopicExistsException.class);
        });
        cases.put("commit_hidden_then_visible", () -> {
            String t = topic(1);
            try (var p = ready(id())) {
                p.beginTransaction();
                put(p, t, 0, "a", "b");
                eq("read_committed while open", List.of(), read(RC, t));
                eq("read_uncommitted while open", List.of("a", "b"), read(RU, t));
                eq("last stable offset while open", 0L, end(RC, t, 0));
                p.commitTransaction();
                reads("after commit", List.of("a", "b"), t);
                eq("end includes the marker", 3L, end(RC, t, 0));
                eq("both ends equal", 3L, end(RU, t, 0));
            }
        });
        cases.put("abort_filtered", () -> {
            String t = topic(1);
            try (var p = ready(id())) {
                p.beginTransaction(); put(p, t, 0, "x"); p.abortTransaction();
                p.beginTransaction(); put(p, t, 0, "a"); p.commitTransaction();
                p.beginTransaction(); put(p, t, 0, "y"); p.abortTransaction();
                reads("committed", List.of("a"), t);
                eq("uncommitted", List.of("x", "a", "y"), read(RU, t));
                await("end", () -> eq("end", 6L, end(RC, t, 0)));
            }
        });
        cases.put("last_stable_offset_of_two", () -> {
            String t = topic(1);
            try (var p = ready(id()); var q = ready(id()); var plain = producer(null)) {
                put(plain, t, 0, "n0");
                p.beginTransaction(); put(p, t, 0, "p1");
                q.beginTransaction(); put(q, t, 0, "q2"); q.commitTransaction();
                put(plain, t, 0, "n4");
                eq("held back by p", List.of("n0"), read(RC, t));
                eq("lso", 1L, end(RC, t, 0));
                eq("hw", 5L, end(RU, t, 0));
                p.abortTransaction();
                reads("released", List.of("n0", "q2", "n4"), t);
                eq("lso", 6L, end(RC, t, 0));
            }
        });
        cases.put("seek_into_aborted", () -> {
            String t = topic(1);
            try (var p = ready(id()); var q = ready(id())) {
                p.beginTransaction(); put(p, t, 0, "x0", "x1", "x2");
                q.beginTransaction(); put(q, t, 0, "a3");
                put(p, t, 0, "x4"); q.commitTransaction(); put(p, t, 0, "x6");
                p.abortTransaction();
                for (int from = 0; from <= 8; from++) reads("from " + from, from <= 3 ? List.of("a3") : List.of(), t, 0, from);
            }
        });
        cases.put("aborts_over_many_segments", () -> {
            String t = topic(1, "segment.bytes", "1048576");
            String big = "z".repeat(40000);
            List<String> want = new ArrayList<>();
            List<Long> start = new ArrayList<>();
            try (var p = ready(id()); var q = ready(id())) {
                q.beginTransaction(); put(q, t, 0, "open");
                for (int i = 0; i < 30; i++) {
                    p.beginTransaction();
                    start.add(end(RU, t, 0));
                    for (int j = 0; j < 5; j++) put(p, t, 0, i + ":" + big);
                    if (i % 3 == 1) p.abortTransaction(); else { p.commitTransaction(); for (int j = 0; j < 5; j++) want.add("" + i); }
                }
                eq("held back", 0L, end(RC, t, 0));
                q.abortTransaction();
                await("settled", () -> eq("ends", end(RU, t, 0), end(RC, t, 0)));
                eq("all", want, read(RC, t).stream().map(v -> v.substring(0, v.indexOf(':'))).toList());
                for (int i = 0; i < 30; i += 7) {
                    int k = i;
                    eq("from txn " + i, want.stream().filter(v -> Integer.parseInt(v) >= k).toList(), read(RC, t, 0, start.get(i)).stream().map(v -> v.substring(0, v.indexOf(':'))).toList());
                }
            }
        });
        cases.put("many_partitions_atomic", () -> {
            String t = topic(10);
            try (var p = ready(id())) {
                p.beginTransaction();
                for (int i = 0; i < 10; i++) put(p, t, i, "v" + i);
                p.commitTransaction();
                for (int i = 0; i < 10; i++) reads("partition " + i, List.of("v" + i), t, i, 0);
            }
        });
        cases.put("empty_transactions", () -> {
            String t = topic(1);
            try (var p = ready(id())) {
                p.beginTransaction(); p.commitTransaction();
                p.beginTransaction(); p.abortTransaction();
                p.beginTransaction(); put(p, t, 0, "a"); p.commitTransaction();
                await("end", () -> eq("end", 2L, end(RC, t, 0)));
            }
        });
        cases.put("offsets_for_times", () -> {
            String t = topic(1);
            TopicPartition tp = new TopicPartition(t, 0);
            try (var p = ready(id())) {
                p.beginTransaction();
                p.send(new ProducerRecord<>(t, 0, 1000L, null, "a")).get();
                try (var c = consumer(RC, null); var u = consumer(RU, null)) {
                    eq("past the last stable offset", null, c.offsetsForTimes(Map.of(tp, 500L)).get(tp));
                    eq("uncommitted", 0L, u.offsetsForTimes(Map.of(tp, 500L)).get(tp).offset());
                    p.commitTransaction();
                    await("settled", () -> eq("lso", 2L, end(RC, t, 0)));
                    eq("committed", 0L, c.offsetsForTimes(Map.of(tp, 500L)).get(tp).offset());
                    eq("its timestamp", 1000L, c.offsetsForTimes(Map.of(tp, 500L)).get(tp).timestamp());
                }
            }
        });
        cases.put("fence_in_transaction", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "x");
                try (var q = ready(id)) {
                    eq("the older's transaction is aborted", List.of(), read(RC, t));
                    eq("not open any more", end(RU, t, 0), end(RC, t, 0));
                    Throwable e = fails("commit of the older", p::commitTransaction, ProducerFencedException.class);
                    that("application recoverable", e instanceof ApplicationRecoverableException);
                    fails("begin of the older", p::beginTransaction, ProducerFencedException.class);
                    q.beginTransaction(); put(q, t, 0, "a"); q.commitTransaction();
                    reads("the newer's", List.of("a"), t);
                }
            }
        });
        cases.put("fence_then_send", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "x");
                try (var q = ready(id)) {
                    // Produce answers INVALID_PRODUCER_EPOCH: abortable to the client; the abort's own answer is the fatal PRODUCER_FENCED
                    fails("send of the older", () -> p.send(new ProducerRecord<>(t, 0, null, "y")).get(), InvalidProducerEpochException.class);
                    Throwable e = fails("commit of the older", p::commitTransaction, KafkaException.class, InvalidProducerEpochException.class);
                    fails("abort of the older", p::abortTransaction, ProducerFencedException.class);
                    eq("nothing of it is read", List.of(), read(RC, t));
                }
            }
        });
        cases.put("fence_when_idle", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "a"); p.commitTransaction();
                try (var q = ready(id)) {
                    p.beginTransaction();
                    fails("send of the older", () -> p.send(new ProducerRecord<>(t, 0, null, "y")).get(), InvalidProducerEpochException.class, ProducerFencedException.class);
                    fails("abort of the older", p::abortTransaction, ProducerFencedException.class);
                    q.beginTransaction(); put(q, t, 0, "b"); q.commitTransaction();
                    reads("read", List.of("a", "b"), t);
                }
            }
        });
        cases.put("fence_offsets", () -> {
            String t = topic(1), id = id(), g = "g" + id;
            try (var p = ready(id); var q = ready(id)) {
                p.beginTransaction();
                fails("offsets of the older", () -> p.sendOffsetsToTransaction(at(t, 5), new ConsumerGroupMetadata(g)), ProducerFencedException.class, InvalidProducerEpochException.class);
                eq("nothing committed", null, committed(g, t));
            }
        });
        cases.put("admin_fence", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "x");
                admin.fenceProducers(List.of(id)).all().get();
                await("aborted", () -> eq("state", end(RU, t, 0), end(RC, t, 0)));
                fails("commit", p::commitTransaction, ProducerFencedException.class);
                eq("read", List.of(), read(RC, t));
            }
        });
        cases.put("admin_force_terminate", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "x");
                admin.forceTerminateTransaction(id).result().get();
                await("aborted", () -> eq("ends", end(RU, t, 0), end(RC, t, 0)));
                eq("read", List.of(), read(RC, t));
                fails("commit", p::commitTransaction, ProducerFencedException.class);
            }
        });
        cases.put("timeout_aborts", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id, "transaction.timeout.ms", 1000)) {
                p.beginTransaction(); put(p, t, 0, "x");
                await("aborted by the coordinator", () -> eq("ends", end(RU, t, 0), end(RC, t, 0)));
                eq("read", List.of(), read(RC, t));
                await("complete", () -> eq("state", "CompleteAbort", state(id)));
                // Kafka 4.1 answers INVALID_TXN_STATE instead (KAFKA-20785)
                fails("commit after the timeout", p::commitTransaction, ProducerFencedException.class, InvalidTxnStateException.class);
            }
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "a"); p.commitTransaction();
                reads("read", List.of("a"), t);
            }
        });
        cases.put("timeout_then_send", () -> {
            String t = topic(1), id = id();
            try (var p = ready(id, "transaction.timeout.ms", 1000)) {
                p.beginTransaction(); put(p, t, 0, "x");
                await("aborted by the coordinator", () -> eq("ends", end(RU, t, 0), end(RC, t, 0)));
                fails("send after the timeout", () -> p.send(new ProducerRecord<>(t, 0, null, "y")).get(), InvalidProducerEpochException.class);
                p.abortTransaction();  // a repeat of the coordinator's abort: succeeds, and the producer goes on at its new epoch
                p.beginTransaction(); put(p, t, 0, "a"); p.commitTransaction();
                reads("read", List.of("a"), t);
            }
        });
        cases.put("timeout_too_long", () -> {
            try (var p = producer(id(), "transaction.timeout.ms", 900001)) {
                that("message", fails("init", p::initTransactions, KafkaException.class).getMessage().contains("timeout is larger"));
            }
        });
        cases.put("offsets_commit", () -> {
            String in = topic(1), out = topic(1), g = "g" + id();
            try (var p = ready(id())) {
                p.beginTransaction(); put(p, in, 0, "a", "b", "c"); p.commitTransaction();
                try (var c = consumer(RC, g)) {
                    c.subscribe(List.of(in));
                    List<String> seen = new ArrayList<>();
                    for (int i = 0; i < 100 && seen.size() < 3; i++) for (var r : c.poll(Duration.ofMillis(200))) seen.add(r.value());
                    eq("seen", List.of("a", "b", "c"), seen);
                    p.beginTransaction();
                    put(p, out, 0, "A");
                    p.sendOffsetsToTransaction(at(in, 3), c.groupMetadata());
                    // pending: OffsetFetch with require-stable is refused until the end of the transaction
                    fails("committed() while pending", () -> c.committed(Set.of(new TopicPartition(in, 0)), Duration.ofSeconds(2)), org.apache.kafka.common.errors.TimeoutException.class);
                    p.commitTransaction();
                    eq("committed", 3L, committed(g, in));
                    eq("metadata", "m3", c.committed(Set.of(new TopicPartition(in, 0))).get(new TopicPartition(in, 0)).metadata());
                    reads("out", List.of("A"), out);
                }
            }
        });
        cases.put("offsets_abort", () -> {
            String t = topic(1), g = "g" + id();
            try (var p = ready(id())) {
                p.beginTransaction(); p.sendOffsetsToTransaction(at(t, 7), new ConsumerGroupMetadata(g)); p.commitTransaction();
                p.beginTransaction(); p.sendOffsetsToTransaction(at(t, 9), new ConsumerGroupMetadata(g)); p.abortTransaction();
                eq("committed", 7L, committed(g, t));
            }
        });
        for (String proto : List.of("classic", "consumer")) {
            cases.put("offsets_stale_member_" + proto, () -> {
                String t = topic(2), g = "g" + id();
                try (var p = ready(id()); var c = consumer(RC, g, "group.protocol", proto)) {
                    c.subscribe(List.of(t));
                    for (int i = 0; i < 100 && c.assignment().isEmpty(); i++) c.poll(Duration.ofMillis(100));
                    ConsumerGroupMetadata old = c.groupMetadata();
                    try (var d = consumer(RC, g, "group.protocol", proto)) {
                        d.subscribe(List.of(t));
                        for (int i = 0; i < 200 && (d.assignment().isEmpty() || c.assignment().size() != 1); i++) { c.poll(Duration.ofMillis(100)); d.poll(Duration.ofMillis(100)); }
                        eq("each has one", 1, d.assignment().size());
                        p.beginTransaction();
                        Throwable e = fails("offsets at the old generation", () -> p.sendOffsetsToTransaction(at(t, 1), old), CommitFailedException.class);
                        fails("commit in an abortable error", p::commitTransaction, CommitFailedException.class, KafkaException.class);
                        p.abortTransaction();
                        p.beginTransaction();
                        p.sendOffsetsToTransaction(at(t, 2), c.groupMetadata());
                        p.commitTransaction();
                        // Not c.committed, which can reuse the answer to a request that its last poll has left pending.
                        eq("committed", 2L, committed(g, t));
                        p.beginTransaction();
                        fails("unknown member", () -> p.sendOffsetsToTransaction(at(t, 1), new ConsumerGroupMetadata(g, old.generationId(), "nobody", Optional.empty())), CommitFailedException.class);
                        p.abortTransaction();
                    }
                }
            });
        }
        cases.put("offsets_fenced_instance", () -> {
            String t = topic(1), g = "g" + id();
            try (var p = ready(id()); var c = consumer(RC, g, "group.instance.id", "i1")) {
                c.subscribe(List.of(t));
                for (int i = 0; i < 100 && c.assignment().isEmpty(); i++) c.poll(Duration.ofMillis(100));
                ConsumerGroupMetadata old = c.groupMetadata();
                try (var d = consumer(RC, g, "group.instance.id", "i1")) {
                    d.subscribe(List.of(t));
                    for (int i = 0; i < 100 && d.assignment().isEmpty(); i++) d.poll(Duration.ofMillis(100));
                    p.beginTransaction();
                    fails("offsets of the replaced instance", () -> p.sendOffsetsToTransaction(at(t, 1), old), FencedInstanceIdException.class);
                    p.abortTransaction();
                }
            }
        });
        cases.put("too_large_is_abortable", () -> {
            String t = topic(1, "max.message.bytes", "2000");
            try (var p = ready(id())) {
                p.beginTransaction();
                put(p, t, 0, "x");
                fails("send", () -> p.send(new ProducerRecord<>(t, 0, null, "z".repeat(5000))).get(), RecordTooLargeException.class);
                fails("commit in an abortable error", p::commitTransaction, KafkaException.class, RecordTooLargeException.class);
                p.abortTransaction();
                p.beginTransaction(); put(p, t, 0, "a"); p.commitTransaction();
                reads("read", List.of("a"), t);
            }
        });
        cases.put("describe_and_list", () -> {
            String t = topic(1), id = id();
            TopicPartition tp = new TopicPartition(t, 0);
            try (var p = ready(id)) {
                eq("state", "Empty", state(id));
                p.beginTransaction(); put(p, t, 0, "a");
                var d = admin.describeTransactions(List.of(id)).description(id).get();
                eq("state", TransactionState.ONGOING, d.state());
                eq("partitions", Set.of(tp), d.topicPartitions());
                eq("timeout", 60000L, d.transactionTimeoutMs());
                that("start time", d.transactionStartTimeMs().isPresent());
                var s = admin.describeProducers(List.of(tp)).partitionResult(tp).get().activeProducers();
                eq("one producer", 1, s.size());
                eq("producer id", d.producerId(), s.get(0).producerId());
                eq("open at", OptionalLong.of(0), s.get(0).currentTransactionStartOffset());
                eq("last sequence", 0, s.get(0).lastSequence());
                var l = admin.listTransactions(new ListTransactionsOptions().filterStates(List.of(TransactionState.ONGOING))).all().get();
                that("listed", l.stream().anyMatch(x -> x.transactionalId().equals(id) && x.producerId() == d.producerId()));
                that("filtered by id", admin.listTransactions(new ListTransactionsOptions().filterProducerIds(List.of(d.producerId()))).all().get().size() == 1);
                that("filtered by duration", admin.listTransactions(new ListTransactionsOptions().filterOnDuration(600000)).all().get().stream().noneMatch(x -> x.transactionalId().equals(id)));
                that("filtered by pattern", admin.listTransactions(new ListTransactionsOptions().filterOnTransactionalIdPattern(id + ".*")).all().get().size() == 1);
                p.commitTransaction();
                await("completes", () -> eq("state", "CompleteCommit", state(id)));
                s = admin.describeProducers(List.of(tp)).partitionResult(tp).get().activeProducers();
                eq("closed", OptionalLong.empty(), s.get(0).currentTransactionStartOffset());
                fails("unknown id", () -> admin.describeTransactions(List.of("none-" + id)).description("none-" + id).get(), TransactionalIdNotFoundException.class);
            }
        });
        cases.put("admin_abort_by_marker", () -> {
            String t = topic(1), id = id();
            TopicPartition tp = new TopicPartition(t, 0);
            try (var p = ready(id)) {
                p.beginTransaction(); put(p, t, 0, "x");
                var s = admin.describeProducers(List.of(tp)).partitionResult(tp).get().activeProducers().get(0);
                admin.abortTransaction(new AbortTransactionSpec(tp, s.producerId(), (short) s.producerEpoch(), Math.max(s.coordinatorEpoch().orElse(0), 0))).all().get();
                eq("the partition is free", 2L, end(RC, t, 0));
                eq("read", List.of(), read(RC, t));
            }
        });
        cases.put("epoch_rises_with_each_commit", () -> {
            String t = topic(1), id = id();
            TopicPartition tp = new TopicPartition(t, 0);
            try (var p = ready(id)) {
                List<Integer> epochs = new ArrayList<>();
                for (int i = 0; i < 3; i++) {
                    p.beginTransaction(); put(p, t, 0, "v" + i);
                    epochs.add(admin.describeProducers(List.of(tp)).partitionResult(tp).get().activeProducers().get(0).producerEpoch());
                    p.commitTransaction();
                }
                eq("one more each time (transaction.version 2)", List.of(epochs.get(0), epochs.get(0) + 1, epochs.get(0) + 2), epochs);
            }
        });
        cases.put("delete_records_in_transaction", () -> {
            String t = topic(1);
            TopicPartition tp = new TopicPartition(t, 0);
            try (var p = ready(id())) {
                p.beginTransaction(); put(p, t, 0, "a", "b", "c");
                eq("low watermark", 2L, admin.deleteRecords(Map.of(tp, RecordsToDelete.beforeOffset(2))).lowWatermarks().get(tp).get().lowWatermark());
                fails("past the end", () -> admin.deleteRecords(Map.of(tp, RecordsToDelete.beforeOffset(99))).all().get(), org.apache.kafka.common.errors.OffsetOutOfRangeException.class);
                p.commitTransaction();
                reads("left", List.of("c"), t, 0, 2);
            }
        });
        cases.put("topic_deleted_in_transaction", () -> {
            String t = topic(1), u = topic(1);
            try (var p = ready(id())) {
                p.beginTransaction(); put(p, t, 0, "x"); put(p, u, 0, "a");
                admin.deleteTopics(List.of(t)).all().get();
                p.commitTransaction();
                await("the other topic is committed", () -> eq("read", List.of("a"), read(RC, u)));
                p.beginTransaction(); put(p, u, 0, "b"); p.commitTransaction();
                reads("read", List.of("a", "b"), u);
            }
        });
        cases.put("idempotent_without_transaction", () -> {
            String t = topic(1);
            TopicPartition tp = new TopicPartition(t, 0);
            try (var p = producer(null)) {
                for (int i = 0; i < 500; i++) p.send(new ProducerRecord<>(t, 0, null, "" + i));
                p.flush();
                List<String> want = new ArrayList<>();
                for (int i = 0; i < 500; i++) want.add("" + i);
                eq("order", want, read(RC, t));
                var s = admin.describeProducers(List.of(tp)).partitionResult(tp).get().activeProducers();
                eq("listed", 1, s.size());
                eq("sequence", 499, s.get(0).lastSequence());
            }
        });
        String restart = System.getenv("RESTART");
        if (restart != null) {
            cases.put("restart_in_transaction", () -> {
                String t = topic(1), in = topic(1), g = "g" + id(), id = id();
                try (var p = ready(id, "max.block.ms", 60000, "delivery.timeout.ms", 60000); var q = ready(id(), "max.block.ms", 60000)) {
                    q.beginTransaction(); put(q, t, 0, "x0"); q.abortTransaction();
                    p.beginTransaction(); put(p, t, 0, "a2");
                    q.beginTransaction(); put(q, t, 0, "x3");
                    p.sendOffsetsToTransaction(at(in, 4), new ConsumerGroupMetadata(g));
                    eq("restart command", 0, new ProcessBuilder("sh", "-c", restart).inheritIO().start().waitFor());
                    await("still open", () -> eq("lso", 2L, end(RC, t, 0)));
                    put(p, t, 0, "a4");
                    p.commitTransaction();
                    await("q holds the rest", () -> eq("read", List.of("a2"), read(RC, t)));
                    q.abortTransaction();
                    reads("read", List.of("a2", "a4"), t);
                    eq("uncommitted", List.of("x0", "a2", "x3", "a4"), read(RU, t));
                    eq("offset", 4L, committed(g, in));
                    p.beginTransaction(); put(p, t, 0, "b"); p.commitTransaction();
                    reads("read", List.of("a2", "a4", "b"), t);
                }
            });
        }
    }
}
