package measure

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// inWorkloads starts a broker, and changes to a directory with the files orders.yaml and bulk.yaml.
func inWorkloads(t *testing.T) *loaded {
	t.Chdir(t.TempDir())
	const common = "messageSize: 100\nwarmupDurationMinutes: 0\ntestDurationMinutes: 0.001\n"
	must(t, os.WriteFile("orders.yaml", []byte(common+"name: Orders <b>\npartitionsPerTopic: 2\nsubscriptionsPerTopic: 1\nproducerRate: 1000\n"), 0o644))
	must(t, os.WriteFile("bulk.yaml", []byte(common+"producerRate: 2000\n"), 0o644))
	return startLoaded(t, broker.Options{})
}

func wantNoWorkspace(t *testing.T) {
	t.Helper()
	if _, err := os.Stat(benchDirName); err == nil {
		t.Error("the workspace remains")
	}
}

func TestFiles_InProcess(t *testing.T) {
	sample.Slow(t)
	b := inWorkloads(t)
	const percentiles = ` +p50 [\d.]+ .?s, p99 [\d.]+ .?s, p99\.9 [\d.]+ .?s, max [\d.]+ .?s\n`
	text := b.want(t.Context(), 0, `(?s)Orders <b>, at 1,000/s, fsync durability\n.*  load +1 topic, 2 partitions, 1 producer, 1 consumer, values of 100 B\n`+
		`  produced +[\d,.]+/s.*  acknowledged after`+percentiles+`  consumed .*  end-to-end latency`+percentiles+
		`.*machine's pauses`+percentiles+`  Each group got all records.*\nbulk.yaml, at 2,000/s`, "workload orders.yaml bulk.yaml --together --timeout 2m")
	if wide := regexp.MustCompile(`.{101}`).FindString(text); wide != "" {
		t.Errorf("a line is wider than 100 columns: %s", wide)
	}
	b.want(t.Context(), 0, `durability, 1 record per transaction\n  The rate was not reached: .* from the send`,
		"workload orders.yaml --rate 1e9 --transaction 1 --timeout 2m")
	b.want(t.Context(), 0, `(?m)^BenchmarkWorkload/orders/rate=1000/durability=os/compression=lz4/side=consumers-\d+\t.* p99-ns/op`,
		"workload orders.yaml --durability os --compression lz4 -o go --timeout 2m")
	b.want(t.Context(), 0, `(?m)^consumers +records/s `, "workload orders.yaml -o wide --profile prof --timeout 2m")
	if _, err := os.Stat("prof/cpu.pprof"); err != nil {
		t.Error(err)
	}
	wantNoWorkspace(t)
}

func TestFiles_SeriesWithBacklog(t *testing.T) {
	sample.Slow(t)
	b := inWorkloads(t)
	b.want(t.Context(), 0, `(?s)catch-up +[\d.]+ .?s, .*acks before it.*acks during it.*Summary of the consumers of orders.yaml\n *RATE +RECORDS/S`,
		"workload orders.yaml --rate 1000,20000 --backlog 220KiB --html page.html --timeout 2m")
	page, err := os.ReadFile("page.html")
	must(t, err)
	for _, want := range []string{"Workload, orders: p99 latency by rate", "Backlog in records: Orders &lt;b&gt;", "Busy cores: ", "Latency: producers of Orders"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestFiles_BrokerComparedWithProcess(t *testing.T) {
	b := inWorkloads(t)
	must(t, os.WriteFile(filepath.Join(os.Getenv(settings.ProfileDirVariable), "test.properties"), []byte("bootstrap.servers="+b.Addr()), 0o600))
	var reports []*bench.Report
	for _, where := range []string{"", " --profile test"} {
		r, err := bench.ReadReport(strings.NewReader(b.want(t.Context(), 0, "", "workload orders.yaml --rounds 2 -o json --timeout 2m"+where)))
		must(t, err)
		if one := r.Results[0]; one.Side != "consumers" || one.Checked == 0 || len(one.P99) != 2 || one.Latency.Count != one.Ops[0]+one.Ops[1] || (r.Broker != nil) != (where != "") {
			t.Errorf("%q: broker %+v, result %+v", where, r.Broker, one)
		}
		reports = append(reports, r)
	}
	c, err := bench.Compare(reports[0], reports[1])
	if must(t, err); len(c.OnlyA)+len(c.OnlyB) > 0 {
		t.Errorf("these results were not compared: %v, %v", c.OnlyA, c.OnlyB)
	}
	reports[1].Results[0].Load += " and more"
	reports[1].Results[0].Warnings = []string{"It is slow."}
	c, err = bench.Compare(reports[0], reports[1])
	must(t, err)
	if notes := strings.Join(c.Notes, "\n"); !strings.Contains(notes, "the workloads differ") || !strings.Contains(notes, "1,000/s: It is slow.") {
		t.Errorf("the comparison has the notes:\n%s", notes)
	}
	for name := range b.ends() {
		if strings.HasPrefix(name, "oncelog-bench") {
			t.Errorf("the topic %s remains", name)
		}
	}
}

// whenWritten calls act once a topic of the benchmark has so many records in its first partition, while a command runs.
func (b *loaded) whenWritten(records int64, act func(*oncelog.Partition), command func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		command()
	}()
	for {
		select {
		case <-done:
			b.Error("the command has ended too early")
			return
		case <-time.After(time.Millisecond):
		}
		for _, topic := range b.Store().Topics() {
			if p, err := b.Store().Find(oncelog.TopicPartition{Topic: topic.Name}); err == nil && strings.HasPrefix(topic.Name, "oncelog-bench") {
				if offsets, _ := p.Offsets(); offsets.HighWatermark >= records {
					act(p)
					<-done
					return
				}
			}
		}
	}
}

// interrupter collects the output of a command, and interrupts it once its progress shows an acknowledged record. Records
// that the broker has written would prove less, because the command may not have their responses yet.
type interrupter struct {
	output    strings.Builder
	interrupt func()
}

var acknowledgedInProgress = regexp.MustCompile(` s  in +\S+ p99 \d`)

func (i *interrupter) Write(text []byte) (int, error) {
	if acknowledgedInProgress.Match(text) {
		i.interrupt()
	}
	return i.output.Write(text)
}

func TestFiles_Interrupted(t *testing.T) {
	b := inWorkloads(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	cmd := NewCommand()
	cmd.SetContext(ctx)
	out := &interrupter{interrupt: interrupt}
	status := ui.Execute(cmd, strings.Fields("workload bulk.yaml --length 2m --timeout 2m --server "+b.Addr()), out, out)
	if text := out.output.String(); status != exitStopped || !strings.Contains(text, "The run ended early") {
		t.Errorf("the interrupted command has the status %d, want %d and a warning:\n%s", status, exitStopped, text)
	}
	b.wantUntouched()

	ctx, interrupt = context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer interrupt()
	b.want(ctx, exitStopped, "stopped", "workload orders.yaml --length 1h")
	wantNoWorkspace(t)
}

func TestFiles_LostRecordsHaveStatus1(t *testing.T) {
	sample.Slow(t)
	b := inWorkloads(t)
	b.whenWritten(300, func(p *oncelog.Partition) {
		_, err := p.DeleteRecords(t.Context(), 300) // The consumer pauses, so it has not read them.
		must(t, err)
	}, func() {
		b.want(t.Context(), ui.ExitDamaged, `(?s)"warnings":\["The check has failed.*got \d+ records, but \d+ were acknowledged`,
			"workload orders.yaml --backlog 300KiB --timeout 3s -o json --server "+b.Addr())
	})
}

func TestFiles_Mistakes(t *testing.T) {
	b := inWorkloads(t)
	must(t, os.WriteFile("huge.yaml", []byte("topics: 1000000\nmessageSize: 1\ntestDurationMinutes: 1"), 0o644))
	for line, want := range map[string]string{
		"":                                              "workload FILE",
		"absent.yaml":                                   "absent.yaml: no such file",
		"orders.yaml huge.yaml":                         "huge.yaml: it needs 1000000 partitions",
		"huge.yaml orders.yaml --check":                 `(?s)orders.yaml: at most \d+ MiB of disk, about 1s.*huge.yaml: it needs`,
		"orders.yaml --backlog 1MiB --rate 0":           "orders.yaml: a backlog needs a producerRate",
		"bulk.yaml --backlog 1MiB":                      "a backlog needs consumers",
		"orders.yaml --transaction 100000":              "would need 1m40s to fill a transaction",
		"orders.yaml --rate 1000,-1":                    "--rate is -1",
		"orders.yaml --html ./orders.yaml":              "--html would replace orders.yaml",
		"orders.yaml --check --dir absent":              "absent: no such file",
		"orders.yaml --length 0":                        "--length is 0s",
		"orders.yaml --replicas 3":                      "--replicas is for a broker",
		"orders.yaml --durability disk":                 "want os or fsync",
		"orders.yaml --compression zip":                 "want none, gzip",
		"orders.yaml --server=":                         "--server is empty",
		"orders.yaml --durability os --server a":        "a broker has its own settings",
		"orders.yaml --replicas 3 --server " + b.Addr(): "INVALID_REPLICATION_FACTOR",
	} {
		b.want(t.Context(), ui.ExitFailed, want, "workload "+line)
		wantNoWorkspace(t)
	}
	b.wantUntouched()
}
