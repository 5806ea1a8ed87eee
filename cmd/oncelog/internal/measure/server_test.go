package measure

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

const briefly = " --rounds 1 --length 5ms --partitions 2 --timeout 2m"

// loaded is a broker in memory that has the empty topic orders. Its first listener allows everything.
type loaded struct {
	*testing.T
	*broker.Broker
	client *kgo.Client
	admin  *kadm.Client
}

func startLoaded(t *testing.T, o broker.Options) *loaded {
	for _, name := range settings.ClientVariables {
		t.Setenv(name, "")
	}
	t.Setenv(settings.ProfileDirVariable, t.TempDir())
	b, err := broker.Start("", o)
	must(t, err)
	t.Cleanup(func() { must(t, b.Close(context.Background())) })
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.MetadataMinAge(10*time.Millisecond))
	must(t, err)
	t.Cleanup(c.Close)
	must(t, loadgen.CreateTopic(t.Context(), c, "orders", 1, 1))
	return &loaded{t, b, c, kadm.NewClient(c)}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// want runs the command bench, checks its status and the text of both outputs, and returns the first.
func (b *loaded) want(ctx context.Context, status int, pattern, line string) string {
	b.Helper()
	var stdout, stderr strings.Builder
	cmd := NewCommand()
	cmd.SetContext(ctx)
	got := ui.Execute(cmd, append([]string{}, strings.Fields(line)...), &stdout, &stderr)
	if all := stdout.String() + stderr.String(); got != status || !regexp.MustCompile(pattern).MatchString(all) {
		b.Errorf("bench %s: status %d, want %d and %q:\n%s", line, got, status, pattern, all)
	}
	return stdout.String()
}

// ends returns the sum of the end offsets of each topic.
func (b *loaded) ends() map[string]int64 {
	ends := map[string]int64{}
	for _, topic := range b.Store().Topics() {
		listed, _ := b.admin.ListEndOffsets(b.Context(), topic.Name) // A topic can be deleted meanwhile.
		listed.Each(func(o kadm.ListedOffset) { ends[topic.Name] += max(o.Offset, 0) })
	}
	return ends
}

// wantUntouched checks that the broker is as it was at the start.
func (b *loaded) wantUntouched() {
	b.Helper()
	for name, end := range b.ends() {
		if !strings.HasPrefix(name, "__") && (name != "orders" || end != 0) {
			b.Errorf("topic %s has %d records", name, end)
		}
	}
	if _, ok := b.ends()["orders"]; !ok {
		b.Error("topic orders is gone")
	}
	groups, err := b.admin.ListGroups(b.Context())
	if must(b.T, err); len(groups) > 0 || b.Store().Transactions().Metrics().Ongoing > 0 {
		b.Errorf("groups %v and %d transactions remain", groups, b.Store().Transactions().Metrics().Ongoing)
	}
}

func TestServer_AllLoads(t *testing.T) {
	b := startLoaded(t, broker.Options{VirtualBrokers: 3})
	const percentiles = ` latency +p50 [\d.]+ .?s, p99 [\d.]+ .?s, p99\.9 [\d.]+ .?s, max [\d.]+ .?s\n`
	text := b.want(t.Context(), 0, `(?s)topics with 2 partitions and 1 replica\n`+
		`\nProduce: .* MB/s .*noisy.*request`+percentiles+`\nConsume: .* MB/s .*fetch`+percentiles+
		`\nTransactions: .*/s .*transaction`+percentiles+`\nFrom producer to consumer: .*end-to-end`+percentiles, "--server "+b.Addr()+briefly)
	if wide := regexp.MustCompile(`.{101}`).FindString(text); wide != "" {
		t.Errorf("a line is wider than 100 columns: %s", wide)
	}
	b.want(t.Context(), 0, `(?m)^BenchmarkTransactions/size=1KiB/batch=3/writers=2/.* p99.9-ns/op$`,
		"transactions -o go --writers 2 --batch 3 --server "+b.Addr()+briefly)
	b.wantUntouched()
}

// TestServer_Counts compares the reported work with what the flags ask for.
func TestServer_Counts(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	for line, want := range map[string]struct{ records, operations int64 }{
		// A batch has a little over 10,000 bytes, so each of 4 connections may send 3 of them.
		"produce --size 1000 --batch 10 --writers 2 --bytes 130000 --length 1h": {120, 12},
		"latency --rate 2000 --length 10ms":                                     {20, 20},
	} {
		out := b.want(t.Context(), 0, "", line+" --rounds 2 --partitions 2 --timeout 2m -o json --server "+b.Addr())
		r, err := bench.ReadReport(strings.NewReader(out))
		must(t, err)
		one := &r.Results[0]
		if l := one.Latency; !slices.Equal(one.Ops, []int64{want.records, want.records}) || l.Count != 2*want.operations ||
			l.P50 <= 0 || l.P50 > l.P99 || l.P99 > l.Max {
			t.Errorf("%s: records %v and latency %+v, want %+v in each round", line, one.Ops, l, want)
		}
		_, err = bench.Compare(r, r)
		must(t, err)
	}
}

// TestServer_Compression compares the reported bytes with those that the broker has stored.
func TestServer_Compression(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	stored := func(line string) (*bench.Result, int64) {
		before := b.Store().Metrics().AppendedBytes
		out := b.want(t.Context(), 0, "", line+" --warmup 0 -o json --server "+b.Addr())
		r, err := bench.ReadReport(strings.NewReader(out))
		must(t, err)
		return &r.Results[0], b.Store().Metrics().AppendedBytes - before
	}
	const tenBatches = "produce --rounds 1 --length 1h --partitions 1 --size 1000 --batch 10 --bytes 105000 --timeout 2m"
	plain, plainBytes := stored(tenBatches)
	zstd, zstdBytes := stored(tenBatches + " --compression zstd")
	if plain.Compressed != nil || plain.Bytes[0] != plainBytes || zstd.Bytes[0] != plainBytes || !slices.Equal(zstd.Compressed, []int64{zstdBytes}) {
		t.Errorf("the broker stored %d and %d bytes, but the reports are %+v and %+v", plainBytes, zstdBytes, plain, zstd)
	}
	for _, load := range []string{"consume", "transactions --batch 20", "latency"} {
		r, bytes := stored(load + " --size 16KiB --compression zstd" + briefly)
		if load == "consume" {
			bytes = r.Compressed[0]
		}
		// The latency load also stores a record that it does not count.
		if share := float64(bytes) / float64(r.Bytes[0]); share < 0.15 || share > 0.6 {
			t.Errorf("%s: %d bytes were compressed to %d", load, r.Bytes[0], bytes)
		}
	}
	b.want(t.Context(), 0, `(?s)after compression .* which is \d\d%.*before compression`, "produce --compression lz4 --server "+b.Addr()+briefly)
}

// TestServer_WarmUp checks that the warm-up lasts although its rounds reach their bytes, and is not counted.
func TestServer_WarmUp(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	began, before := time.Now(), b.Store().Metrics().Appends
	out := b.want(t.Context(), 0, "", "produce --warmup 200ms --bytes 1 --batch 1 -o json --server "+b.Addr()+briefly)
	r, err := bench.ReadReport(strings.NewReader(out))
	must(t, err)
	appends := b.Store().Metrics().Appends - before
	if took := time.Since(began); took < 200*time.Millisecond || appends < 4 || !slices.Equal(r.Results[0].Ops, []int64{2}) {
		t.Errorf("%d batches in %v, of which %v were counted", appends, took, r.Results[0].Ops)
	}
	b.wantUntouched()
}

// TestServer_Series checks that each load runs once for each value that concerns it.
func TestServer_Series(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	page := filepath.Join(t.TempDir(), "page.html")
	out := b.want(t.Context(), 0, "", "--writers 1,2 --size 100 --warmup 0 -o json --html "+page+" --server "+b.Addr()+briefly)
	r, err := bench.ReadReport(strings.NewReader(out))
	must(t, err)
	var got []string
	for _, one := range r.Results {
		load, _, _ := strings.Cut(one.Name, "/")
		got = append(got, fmt.Sprint(load, " ", one.Config.Writers, " ", one.Config.RecordBytes, " ", len(one.P99)))
	}
	want := []string{"produce 1 100 1", "produce 2 100 1", "consume 1 100 1", "transactions 1 100 1", "transactions 2 100 1", "latency 1 100 1"}
	if !slices.Equal(got, want) || *r.Broker != (bench.Broker{Address: b.Addr(), Replicas: 1}) {
		t.Errorf("results %q of %+v", got, r.Broker)
	}
	html, err := os.ReadFile(page)
	must(t, err)
	for _, want := range []string{b.Addr(), "Produce: throughput by writers", "Transactions: p99 latency by writers"} {
		if !strings.Contains(string(html), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	b.want(t.Context(), 0, `(?s)topics with 1 replica\n.*, 1 partition\n.*, 3 partitions\n.*Summary of produce\nPARTITIONS +RECORDS/S`,
		"produce --partitions 1,3 --rounds 1 --length 5ms --warmup 0 --timeout 2m --server "+b.Addr())
	b.wantUntouched()
}

func TestServer_TLSAndPasswords(t *testing.T) {
	pem, dir := clitest.PEMFile(t, 1), t.TempDir()
	pair, err := tls.X509KeyPair(pem, pem)
	must(t, err)
	mechanisms := []string{broker.MechanismPlain, broker.MechanismSCRAM512}
	b := startLoaded(t, broker.Options{Users: map[string]string{"alice": "secret"},
		Listeners: []broker.Listener{{}, {TLS: &tls.Config{Certificates: []tls.Certificate{pair}}, SASL: mechanisms}}})
	must(t, os.WriteFile(filepath.Join(dir, "trust.pem"), pem, 0o600))
	for _, mechanism := range mechanisms {
		properties := fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nsasl.mechanism=%s\nsasl.username=alice\n"+
			"sasl.password=secret\nssl.truststore.type=PEM\nssl.truststore.location=%s/trust.pem\n", b.Addrs()[1], mechanism, dir)
		must(t, os.WriteFile(filepath.Join(os.Getenv(settings.ProfileDirVariable), "secure.properties"), []byte(properties), 0o600))
		b.want(t.Context(), 0, `(?s)Produce.*Consume.*Transactions.*end-to-end`, "--profile secure"+briefly)
	}
	b.wantUntouched()
}

func TestServer_Interrupted(t *testing.T) {
	// Only the interrupt ends these rounds, because the limit of bytes is out of reach.
	for _, load := range []string{"produce --size 8 --batch 1 --bytes 1TiB", "transactions --writers 4 --size 8", "latency"} {
		b := startLoaded(t, broker.Options{})
		ctx, interrupt := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer interrupt()
			b.want(ctx, exitStopped, "stopped", load+" --length 1h --timeout 2m --server "+b.Addr())
		}()
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			for name, end := range b.ends() {
				if strings.HasPrefix(name, "oncelog-bench-") && end > 20 {
					interrupt()
				}
			}
		}
		<-done
		b.wantUntouched()
	}
}

func TestServer_Refused(t *testing.T) {
	b := startLoaded(t, broker.Options{Topics: map[string]string{"max.message.bytes": "2000"}})
	for _, load := range []string{"produce", "consume", "transactions", "latency"} {
		b.want(t.Context(), ui.ExitFailed, load+": .*MESSAGE_TOO_LARGE", load+" --size 4KiB --server "+b.Addr()+briefly)
	}
	b.want(t.Context(), ui.ExitFailed, "create topic .*INVALID_REPLICATION_FACTOR", "produce --replicas 3 --server "+b.Addr())
	b.wantUntouched()
}

// TestServer_ExistingTopic gives a run the name of a topic that exists, which chance alone would not.
func TestServer_ExistingTopic(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	must(t, loadgen.CreateTopic(t.Context(), b.client, "taken-1", 1, 1))
	s, load := &serverRun{}, serverLoads()[0]
	load.partitions = 1
	s.connection.Timeout = time.Minute
	_, err := (&target{serverRun: s, admin: b.client, prefix: "taken"}).round(t.Context(), load)
	if end, exists := b.ends()["taken-1"]; !errors.Is(err, kerr.TopicAlreadyExists) || !exists || end != 0 {
		t.Errorf("error %v; the topic exists: %v, with %d records", err, exists, end)
	}
}

// Each load must skip the records that the earlier ones have left.
func TestServer_NamedTopic(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	line := " --topic orders --rounds 2 --length 5ms --timeout 2m --server " + b.Addr()
	b.want(t.Context(), 0, `(?s)topic orders with 1 partition .*Produce.*Consume.*Transactions.*end-to-end.*stay in the topic orders`, line)
	before := b.ends()["orders"]
	out := b.want(t.Context(), 0, "", "produce --warmup 0 -o json"+line)
	r, err := bench.ReadReport(strings.NewReader(out))
	must(t, err)
	if ops := r.Results[0].Ops; b.ends()["orders"] != before+ops[0]+ops[1] {
		t.Errorf("the topic had %d records, has got %v, and the broker now has %v", before, ops, b.ends())
	}
	b.want(t.Context(), ui.ExitFailed, "--partitions is for new topics", "produce --partitions 2"+line)
	b.want(t.Context(), ui.ExitFailed, "topic missing: .*UNKNOWN_TOPIC", "produce --topic missing --server "+b.Addr())
}

// TestServer_TopicWithRecords uses a topic that starts within a batch.
func TestServer_TopicWithRecords(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	line := " --topic orders --rounds 1 --warmup 0 --timeout 2m --server " + b.Addr()
	const oneBatch = "produce --batch 10 --bytes 1 --length 1h"
	b.want(t.Context(), 0, "", oneBatch+line)
	var trimmed kadm.Offsets
	trimmed.AddOffset("orders", 0, 3, -1)
	_, err := b.admin.DeleteRecords(t.Context(), trimmed)
	must(t, err)
	b.want(t.Context(), 0, `(?s)Consume: 1 consumer, the existing records.* MB/s`, "consume --length 5ms"+line)
	if end := b.ends()["orders"]; end != 10 {
		t.Errorf("the topic had 10 records, and has %d after a benchmark of reading", end)
	}
	b.want(t.Context(), 0, "topic orders already has records", oneBatch+line)
}

func TestServer_CannotDelete(t *testing.T) {
	b := startLoaded(t, broker.Options{Users: map[string]string{"alice": "secret"},
		Listeners: []broker.Listener{{}, {SASL: []string{broker.MechanismPlain}}},
		Access:    broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:ANONYMOUS"}}})
	_, err := b.admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:alice").Topics("oncelog-bench-").
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpCreate, kadm.OpWrite))
	must(t, err)
	config := filepath.Join(t.TempDir(), "client.properties")
	must(t, os.WriteFile(config, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n"), 0o600))
	const refused = `(?s)TOPIC_AUTHORIZATION_FAILED.*oncelog topic delete [^\n]*oncelog-bench-\w+-1'[^\n]*\n$`
	line := "produce --rounds 3 --length 5ms --timeout 2m --client-config " + config + " --server " + b.Addrs()[1]
	b.want(t.Context(), ui.ExitFailed, refused, line)
	out := b.want(t.Context(), ui.ExitFailed, refused, line+" --warmup 0")
	if !strings.Contains(out, "in 1 round)") {
		t.Errorf("want the one round before the failure:\n%s", out)
	}
}

// TestServer_OnlyOnRequest checks that a default connection starts no load, and that wrong flags are refused.
func TestServer_OnlyOnRequest(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	t.Setenv(settings.ServerVariable, b.Addr())
	b.want(t.Context(), 0, "Available Commands", "")
	b.want(t.Context(), 0, `(?m)^Transactions with fsync durability`, "txn --rounds 1 --length 1ms --warmup 1ms --bytes 64KiB --dir "+t.TempDir())
	for line, want := range map[string]string{
		"--rounds 1":                       "name a benchmark",
		"--server=":                        "name a benchmark",
		"txn --server " + b.Addr():         "bench transactions --server",
		"--server " + b.Addr() + " append": "bench produce --server",
		"suite --server=" + b.Addr():       "'oncelog bench --server",
		"append --bogus":                   "--bogus",
		"produce --durability os":          "--durability",
		"produce --dir .":                  "--dir",
		"consume --writers 2":              "--writers",
		"latency --size 4":                 "--size is 4, want 8 to",
		"latency --rate 0":                 "--rate is 0",
		"produce --size 512KiB --batch 2":  "--batch is 2, want 1 to 1",
		"produce --rounds 0":               "--rounds is 0",
		"produce --length -1s":             "--length is -1s",
		"produce --warmup -1s":             "--warmup is -1s",
		"produce --compression lz4,brotli": `--compression "brotli" is unknown`,
		"produce --writers 1,300":          "--writers is 300",
		"produce --html missing/page.html": "missing",
		"produce -o xml":                   `"xml" is unknown`,
	} {
		b.want(t.Context(), ui.ExitFailed, regexp.QuoteMeta(want), line)
	}
	if ends := b.ends(); len(ends) != 1 {
		t.Errorf("the broker has the topics %v", ends)
	}
	b.wantUntouched()
}

func TestServer_EndedEarly(t *testing.T) {
	b := startLoaded(t, broker.Options{})
	b.want(t.Context(), 0, "ended early, after 1KiB each", "produce --bytes 1KiB --length 1h --rounds 1 --warmup 0 --timeout 2m --server "+b.Addr())
}
