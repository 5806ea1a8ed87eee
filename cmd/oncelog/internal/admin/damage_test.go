package admin

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// TestAdmin_DamageFoundByAFetch: the operator of a single broker learns of damage that a client has met.
func TestAdmin_DamageFoundByAFetch(t *testing.T) {
	dir := t.TempDir()
	b := newBedIn(t, dir, broker.Options{Store: oncelog.Options{Direct: true}})
	b.topic("orders", 1, oncelog.CleanupDelete)
	b.produce(b.client(), "orders", 0, 1)
	b.want("/metrics", http.StatusOK, "\noncelog_partitions_damaged 0\n")

	f, err := os.OpenFile(filepath.Join(dir, "orders-0", "00000000000000000000.log"), os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt([]byte("damage"), 61) // after the header of the batch
	must(t, errors.Join(err, f.Close()))
	consumer := b.client(kgo.ConsumeTopics("orders"), kgo.KeepRetryableFetchErrors())
	if err := consumer.PollFetches(t.Context()).Err(); !errors.Is(err, kerr.CorruptMessage) {
		t.Fatalf("the consumer gets %v", err)
	}
	b.want("/metrics", http.StatusOK, "\noncelog_partitions_damaged 1\n")
	b.want("/", http.StatusOK, "Reads have found damage in 1 partition", "orders-0</bdi></a></td><td>damage found</td>")
	b.want("/topics/orders", http.StatusOK, `<td class="prose"><span class="tone down">`)
	b.want("/health", http.StatusOK) // the broker still accepts records
}
