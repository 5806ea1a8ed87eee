import java.util.Map;

/**
 * Initialize PORT ID…: initializes each transactional id with Kafka's client. Before that it creates a topic with the same name,
 * unless that exists, and the internal topics.
 */
public final class Initialize {
    public static void main(String[] args) throws Exception {
        try (Cluster c = new Cluster(Integer.parseInt(args[0]))) {
            for (int i = 1; i < args.length; i++) {
                String id = args[i];
                if (!c.topics().containsKey(id)) c.create(id, 1, 1 << 20, Map.of());
                c.connection.coordinator(0, id);
                try (var producer = c.producer(Map.of("transactional.id", id))) {
                    producer.initTransactions();
                }
            }
        }
    }
}
