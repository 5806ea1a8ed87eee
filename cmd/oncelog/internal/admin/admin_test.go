package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/basics/text"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bed is a broker in memory with its admin address.
type bed struct {
	*testing.T
	admin   *Admin
	handler http.Handler
	broker  *broker.Broker
}

func newBed(t *testing.T, o broker.Options) *bed { return newBedIn(t, "", o) }

// newBedIn starts the broker on a directory, or in memory for "".
func newBedIn(t *testing.T, dir string, o broker.Options) *bed {
	b, err := broker.Start(dir, o)
	must(t, err)
	t.Cleanup(func() { must(t, b.Close(context.Background())) })
	a := &Admin{}
	a.Serves(b, "0.0.0.0:9092", false)
	return &bed{t, a, a.routes(Options{Logger: slog.New(slog.DiscardHandler), LocalProfiles: true}), b}
}

// get asks from 192.0.2.1 for a page of example.com, without a network.
func (b *bed) get(path string) (int, string) {
	w := httptest.NewRecorder()
	b.handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code, w.Body.String()
}

func (b *bed) want(path string, status int, texts ...string) string {
	b.Helper()
	got, page := b.get(path)
	if got != status {
		b.Errorf("%s has status %d, want %d: %s", path, got, status, page)
	}
	for _, text := range texts {
		if !strings.Contains(page, text) {
			b.Errorf("%s lacks %q", path, text)
		}
	}
	return page
}

func (b *bed) topic(name string, partitions int, cleanup oncelog.Cleanup) {
	must(b.T, b.broker.Store().CreateTopic(b.Context(), name, oncelog.TopicConfig{Partitions: partitions, Cleanup: cleanup}))
}

func (b *bed) client(o ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(b.broker.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	must(b.T, err)
	b.Cleanup(c.Close)
	return c
}

func (b *bed) produce(c *kgo.Client, topic string, partition int32, n int) {
	var records []*kgo.Record
	for i := range n {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition, Key: fmt.Append(nil, "secret key ", i), Value: []byte("secret value")})
	}
	must(b.T, c.ProduceSync(b.Context(), records...).FirstErr())
}

func (b *bed) commit(group, topic string, partition int32, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, offset, -1)
	must(b.T, kadm.NewClient(b.client()).CommitAllOffsets(b.Context(), group, offsets))
}

// heldBed has a transaction that began two minutes ago, and holds 4 of the 7 offsets of orders-1 back.
func heldBed(t *testing.T, id, group string) *bed {
	b := newBed(t, broker.Options{Store: oncelog.Options{Now: func() time.Time { return time.Now().Add(-2 * time.Minute) }}})
	b.topic("orders", 2, oncelog.CleanupDelete)
	b.topic("customers", 3, oncelog.CleanupCompact)
	plain, open := b.client(), b.client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	b.produce(plain, "orders", 1, 3)
	must(t, open.BeginTransaction())
	b.produce(open, "orders", 1, 1)
	b.produce(plain, "orders", 1, 3)
	b.commit(group, "orders", 1, 1)
	b.commit("elsewhere", "customers", 0, 0)
	return b
}

func TestPage_HeldReaders(t *testing.T) {
	b := heldBed(t, "billing-7", "shipping")
	page := b.want("/", http.StatusOK, "<title>1 transaction holds readers back", "open for 2 min",
		`<b>4 offsets</b> in <b><a href="./topics/orders">orders-1</a></b>`,
		`read_committed: <b><a href="./groups/shipping"><bdi>shipping</bdi></a></b>.`,
		"The transaction times out in 12 min", "<code>oncelog txn abort billing-7 --server example.com:9092</code>",
		`data-name="lag">6<`, "4 blocked by a transaction", `data-name="cleanup">compact<`)
	if strings.Contains(page, "secret") {
		t.Error("the page shows a record")
	}
	b.want("/health", http.StatusOK, "ok\n")
	b.want("/metrics", http.StatusOK, "\noncelog_oldest_transaction_age_seconds 1", `oncelog_group_lag_offsets{group="shipping",topic="orders"} 6`)
	must(t, b.broker.Store().Transactions().Abort(t.Context(), "billing-7"))
	must(t, b.broker.Store().Sync(t.Context()))
	if page := b.want("/", http.StatusOK, "<title>All is well"); strings.Contains(page, "billing-7") {
		t.Error("the page still shows the transaction")
	}
}

// browseHeld opens the front page with a transaction and a group that have hostile names.
func browseHeld(t *testing.T, chromium *browser) {
	const id, group = `-a' <img src=x> $(b)`, "</td><script>\u202e" + "0123456789012345678901234567890123456789012345678901234567890123456789"
	b := heldBed(t, id, group)
	server := httptest.NewServer(b.handler)
	defer server.Close()
	colours := map[string]bool{}
	for scheme, width := range map[string]int{"light": 1200, "dark": 360} {
		chromium.open(server.URL+"/?paused", width, scheme)
		for expression, want := range map[string]string{
			"document.querySelector('h1').innerText":                             "⚠ 1 transaction holds readers back",
			"document.querySelector('.holder bdi').innerText":                    id,
			"document.querySelector('code').innerText":                           `oncelog txn abort --server 127.0.0.1:9092 -- $'-a\x27\x20\x3cimg\x20src\x3dx\x3e\x20\x24\x28b\x29'`,
			"document.querySelectorAll('img, script').length":                    "0",
			"document.querySelectorAll('.legend').length":                        "5",
			"document.documentElement.scrollWidth <= window.innerWidth":          "true",
			"document.querySelector('h1').getBoundingClientRect().bottom < 260 ": "true", // the header may wrap
		} {
			if got := chromium.value(expression); got != want {
				t.Errorf("at a width of %d, %s is %q, want %q", width, expression, got, want)
			}
		}
		colours[chromium.value("getComputedStyle(document.body).backgroundColor")] = true
	}
	if len(colours) != 2 {
		t.Errorf("light and dark have the backgrounds %v", colours)
	}
	for _, address := range chromium.fetched {
		if address != server.URL+"/?paused" && address != "data:," {
			t.Errorf("the page loads %s", address)
		}
	}
}

// TestPage_Pictures writes pictures of a running broker's page: -pictures DIR -page ADDRESS.
func TestPage_Pictures(t *testing.T) {
	if *pictures == "" {
		t.Skip("only with -pictures")
	}
	chromium := startBrowser(t)
	for scheme, width := range map[string]int{"light": 1100, "dark": 390} {
		chromium.open(*pageAddress, width, scheme)
		if !strings.HasSuffix(chromium.value("document.title"), "oncelog") {
			t.Fatalf("%s is no status page", *pageAddress)
		}
		chromium.picture(filepath.Join(*pictures, scheme+".png"))
	}
	chromium.open(*pageAddress, 1100, "light")
	chromium.pictureOfTop(filepath.Join(*pictures, "status-page.png"), 1100, 368)
}

func TestShellWord(t *testing.T) {
	for _, name := range []string{"billing-7", "a b", "it's", `back\slash`, "$(false) `false` !! *", "line\nfeed\x1b[2J", "caf\xe9", "café", "~root", "a=b", "{a,b}"} {
		got, err := exec.Command("bash", "-c", "printf %s "+text.ShellWord(name)).Output()
		if err != nil || string(got) != name {
			t.Errorf("%q as %s: bash makes %q of it, %v", name, text.ShellWord(name), got, err)
		}
	}
}

func TestHealth_FullDisk(t *testing.T) {
	disk := oncelog.NewMemFS()
	b := newBed(t, broker.Options{Store: oncelog.Options{FS: disk}})
	b.topic("t", 1, oncelog.CleanupDelete)
	b.want("/health", http.StatusOK, "ok\n")
	if _, text := b.get("/metrics"); strings.Contains(text, "oncelog_disk_free") {
		t.Error("the free space is unknown, and has a metric")
	}
	store, large := b.broker.Store(), clitest.Built(t, 0, nil, strings.Repeat("x", 512<<10))
	disk.SetCapacity(disk.Used() + 8<<20)
	var err error
	for err == nil {
		_, err = store.Append(t.Context(), oncelog.TopicPartition{Topic: "t"}, large, oncelog.AppendOptions{})
	}
	if !errors.Is(err, oncelog.ErrNoSpace) {
		t.Fatal(err)
	}
	b.want("/health", http.StatusServiceUnavailable, "Records are refused: the disk is full, and needs ")
	b.want("/live", http.StatusOK)
	b.want("/ready", http.StatusOK)
	b.want("/ok-to-stop", http.StatusOK)
	b.want("/", http.StatusOK, `class="card down"`)
	b.want("/metrics", http.StatusOK, "\noncelog_appends_refused 1\n", "\noncelog_disk_free_for_records_bytes 0\n")
	if _, text := b.get("/health"); strings.Count(text, "Records are refused") != 1 || !strings.Contains(text, freeSpace) {
		t.Errorf("/health says %q, want the reason once, and the advice", text)
	}
	disk.SetCapacity(1 << 30)
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if status, _ := b.get("/health"); status == http.StatusOK { // without another append
			return
		}
	}
	t.Error("with room again, the broker is still not healthy")
}

func TestAdmin_NotServing(t *testing.T) {
	b := newBed(t, broker.Options{})
	b.admin.Stops()
	for _, path := range []string{"/", "/topics/orders", "/groups/billing", "/search"} {
		b.want(path, http.StatusServiceUnavailable, "is starting or stopping")
	}
	b.want("/health", http.StatusServiceUnavailable)
	b.want("/live", http.StatusServiceUnavailable)
	b.want("/ready", http.StatusServiceUnavailable)
	b.want("/metrics", http.StatusOK, "\noncelog_serving 0\n")
	b.want("/debug/pprof/heap", http.StatusForbidden, "oncelog.admin.profiles")
	for _, name := range []string{"version", "configuration", "cluster", "topics"} {
		b.want("/debug/"+name, http.StatusForbidden, "oncelog.admin.profiles")
	}
	b.want("/other", http.StatusNotFound)
}

func TestMetrics_Names(t *testing.T) {
	disk := oncelog.NewMemFS()
	disk.SetCapacity(1 << 30)
	b := newBed(t, broker.Options{Store: oncelog.Options{FS: disk}})
	b.topic("orders", 1, oncelog.CleanupDelete)
	b.produce(b.client(), "orders", 0, 1)
	b.commit("caf\xe9\"", "orders", 0, 0)
	must(t, b.client(kgo.ConsumerGroup("live"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit()).PollFetches(t.Context()).Err())
	if _, err := kadm.NewClient(b.client()).CreateTopic(t.Context(), 1, 1, nil, "orders"); err == nil {
		t.Fatal("the topic was made twice")
	}
	page := b.want("/metrics", http.StatusOK, `oncelog_request_errors_total{api="CreateTopics",code="TOPIC_ALREADY_EXISTS"} 1`+"\n",
		`oncelog_group_members{group="live"} 1`, "oncelog_group_lag_offsets{group=\"caf\ufffde9\\\"\",topic=\"orders\"} 1", `oncelog_topic_partitions{topic="orders"} 1`, "oncelog_build_info{")
	alerts, err := os.ReadFile("../../deploy/alerts.yaml")
	must(t, err)
	ofCluster, err := os.ReadFile("metrics_cluster.go")
	must(t, err)
	ofTLS, err := os.ReadFile("certificates.go")
	must(t, err)
	ofTier, err := os.ReadFile("tier.go")
	must(t, err)
	for _, name := range regexp.MustCompile(`oncelog_\w+`).FindAllString(string(alerts), -1) {
		if !strings.Contains(page, "# TYPE "+name+" ") && !strings.Contains(string(ofCluster)+string(ofTLS)+string(ofTier), `"`+name+`"`) {
			t.Errorf("there is no metric %s", name)
		}
	}
}

func TestMetrics_Bounded(t *testing.T) {
	s := &survey{Topics: make([]topicState, topicSeriesMax+5), Groups: make([]groupState, groupSeriesMax+7)}
	lags := map[string]topicLag{}
	for i := range 100 {
		lags[fmt.Sprint(i)] = topicLag{Known: true}
	}
	for i := range s.Groups {
		s.Groups[i].ByTopic = lags
	}
	series := make(chan prometheus.Metric, 1<<20)
	topics, groups := exposition(series).topics(s.Topics), exposition(series).groups(s)
	if want := 4*topicSeriesMax + 2*groupSeriesMax + lagSeriesMax; len(series) != want || topics != 5 || groups != 907 {
		t.Errorf("%d series, want %d; %d topics and %d groups are omitted", len(series), want, topics, groups)
	}
}

func TestHistory_Measures(t *testing.T) {
	requests := func(fast, slow, slowest int64) broker.RequestMetrics {
		return broker.RequestMetrics{Count: fast + slow + slowest, Within: []broker.Within{{Limit: time.Second, Count: fast}, {Limit: 3 * time.Second, Count: fast + slow}}}
	}
	now := time.Now()
	h := history{samples: []sample{{at: now}, {at: now.Add(5 * time.Second), sent: 50, produce: requests(10, 0, 0)},
		{at: now.Add(10 * time.Second), sent: 150, produce: requests(20, 20, 10)}, {at: now.Add(15 * time.Second), produce: requests(20, 20, 10)}}}
	produce := func(s *sample) *broker.RequestMetrics { return &s.produce }
	for name, c := range map[string]struct {
		of   measure
		want [3]float64
	}{
		"rate":   {perSecond(func(s *sample) int64 { return s.sent }), [3]float64{10, 20, math.NaN()}},
		"median": {percentile(0.5, produce), [3]float64{0.5, 2, math.NaN()}},
		"p99":    {percentile(0.99, produce), [3]float64{0.99, 3, math.NaN()}},
	} {
		for i, p := range h.points(c.of) {
			if fmt.Sprintf("%.3f", p.value) != fmt.Sprintf("%.3f", c.want[i]) {
				t.Errorf("%s, step %d: %v, want %v", name, i, p.value, c.want[i])
			}
		}
	}
}
