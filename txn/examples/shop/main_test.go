package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/tutorial"
)

const guide = "../../../docs/how-to/service.md"

// TestMain lets the tests start the service as a process.
func TestMain(m *testing.M) {
	if os.Getenv("SHOP_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// process is a running service.
type process struct {
	*exec.Cmd
	urls map[string]string // by the names that listen prints
}

func start(t *testing.T, args ...string) process {
	cmd := exec.Command(must(os.Executable()), append(args, "-listen", "127.0.0.1:0", "-admin", "127.0.0.1:0")...)
	cmd.Env = append(os.Environ(), "SHOP_MAIN=1")
	cmd.Stderr = t.Output()
	lines := bufio.NewScanner(must(cmd.StdoutPipe()))
	check(cmd.Start())
	p := process{Cmd: cmd, urls: map[string]string{}}
	t.Cleanup(p.kill)
	for len(p.urls) < 2 {
		if !lines.Scan() {
			t.Fatalf("the service has ended: %v", cmd.Wait())
		}
		name, url, _ := strings.Cut(lines.Text(), ": ")
		p.urls[name] = url
	}
	return p
}

func (p process) kill() {
	_ = p.Process.Kill() // It may have ended.
	_ = p.Wait()
}

// request returns the status and the body of an answer, or 0 and the error.
func request(ctx context.Context, method, url, id, body string) (int, string) {
	r := must(http.NewRequestWithContext(ctx, method, url, strings.NewReader(body)))
	r.Header.Set("Idempotency-Key", id)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(text)
}

func TestGuide_ShowsTestedCode(t *testing.T) {
	var tested strings.Builder
	for _, name := range must(filepath.Glob("*.go")) {
		tested.Write(must(os.ReadFile(name)))
	}
	blocks := must(tutorial.Blocks(guide, "go"))
	if len(blocks) == 0 {
		t.Fatal("the guide has no code")
	}
	for _, block := range blocks {
		if !strings.Contains(tested.String(), block) {
			t.Errorf("the example does not have this code of the guide:\n%s", block)
		}
	}
}

// TestGuide_Commands runs the guide's commands, reads the metrics and a profile, and stops the service by a signal.
func TestGuide_Commands(t *testing.T) {
	sample.Slow(t)
	dir := t.TempDir()
	p := start(t, "-data", dir)
	for _, step := range must(tutorial.Steps(guide)) {
		got, err := exec.Command("bash", "-c", strings.ReplaceAll(step.Command, "localhost:8080", p.urls["clients"])).Output()
		if err != nil || strings.TrimSpace(string(got)) != strings.TrimSpace(step.Output) {
			t.Errorf("%s prints %s (%v), want %s", step.Command, got, err, step.Output)
		}
	}
	for path, want := range map[string]string{"/debug/vars": `"disk_full":false`, "/debug/pprof/goroutine?debug=1": "RunPipeline"} {
		if _, text := request(t.Context(), "GET", p.urls["admin"]+path, "", ""); !strings.Contains(text, want) {
			t.Errorf("%s lacks %s: %s", path, want, text)
		}
	}
	check(p.Process.Signal(syscall.SIGTERM))
	if err := p.Wait(); err != nil {
		t.Errorf("the stop has failed: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, ".kafka_cleanshutdown")); err != nil {
		t.Errorf("the stop was not clean: %v", err)
	}
}

// warehouse keeps one row for each id, and refuses its second request.
type warehouse struct {
	requests atomic.Int64
	mu       sync.Mutex
	rows     map[string]string
}

func (w *warehouse) ServeHTTP(answer http.ResponseWriter, r *http.Request) {
	var rows []row
	if json.NewDecoder(r.Body).Decode(&rows) != nil || w.requests.Add(1) == 2 {
		http.Error(answer, "try again", http.StatusServiceUnavailable)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, row := range rows {
		w.rows[row.ID] = row.Receipt
	}
}

// counts returns how many rows have each receipt.
func (w *warehouse) counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	counts := map[string]int{}
	for _, text := range w.rows {
		counts[text]++
	}
	return counts
}

func newWarehouse(t *testing.T) (*warehouse, string) {
	w := &warehouse{rows: map[string]string{}}
	server := httptest.NewServer(w)
	t.Cleanup(server.Close)
	return w, server.URL
}

// shopDuring orders and pays with four clients while faults runs, and then compares the warehouse with their ledger.
// Each request is repeated until it has been answered twice. faults may call progress to wait for further orders.
func shopDuring(t *testing.T, url func() string, w *warehouse, faults func(progress func())) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	pause := func() {
		time.Sleep(5 * time.Millisecond)
		check(ctx.Err())
	}
	post := func(path string, cents int64, result string) {
		for answers := 0; answers < 2; {
			status, text := request(ctx, "POST", url()+path, path, fmt.Sprint(cents))
			if status != http.StatusOK {
				pause()
				continue
			}
			answers++
			if !strings.Contains(text, result) {
				t.Errorf("POST %s returns %s, want %s", path, text, result)
			}
		}
	}
	var orders atomic.Int64
	order := func() {
		n := orders.Add(1)
		post(fmt.Sprint("/orders/", n), n, `"status":"open"`)
		post(fmt.Sprint("/payments/", n), n, `"status":"paid"`)
	}
	var isOver atomic.Bool
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for !isOver.Load() {
				order()
			}
		})
	}
	faults(func() {
		for goal := orders.Load() + 20; orders.Load() < goal; {
			pause()
		}
	})
	isOver.Store(true)
	clients.Wait()
	order() // The receipts of all earlier records are exported by the time that it has its own.

	receiptOf := func(n int64) string {
		return fmt.Sprintf(`{"order":"%d","status":"paid","ordered":%[1]d,"paid":%[1]d}`, n)
	}
	for w.counts()[receiptOf(orders.Load())] == 0 {
		pause()
	}
	counts := w.counts()
	for n := range orders.Load() {
		text := receiptOf(n + 1)
		if counts[text] != 1 {
			t.Errorf("the warehouse has %d rows with %s", counts[text], text)
		}
		delete(counts, text)
	}
	if len(counts) > 0 {
		t.Errorf("the warehouse has further receipts: %v", counts)
	}
}

func TestShop_Kills(t *testing.T) {
	sample.Slow(t)
	w, warehouseURL := newWarehouse(t)
	dir := t.TempDir()
	var current atomic.Pointer[process]
	restart := func() { current.Store(new(start(t, "-data", dir, "-warehouse", warehouseURL))) }
	restart()
	shopDuring(t, func() string { return current.Load().urls["clients"] }, w, func(progress func()) {
		for range 5 {
			progress()
			current.Load().kill()
			restart()
		}
	})
}

// lead runs the service on whichever node is the leader.
func lead(ctx context.Context, node *cluster.Node, front *cluster.Forwarder, set settings) error {
	return node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
		return run(ctx, store, set, front.Serve)
	})
}

func TestShop_ChangesOfLeader(t *testing.T) {
	sample.Slow(t)
	w, warehouseURL := newWarehouse(t)
	peers := map[int32]string{}
	var listeners []net.Listener
	for i := range int32(3) {
		listeners = append(listeners, must(net.Listen("tcp", "127.0.0.1:0")))
		peers[i] = listeners[i].Addr().String()
	}
	var nodes []*cluster.Node
	var urls []string
	var leads sync.WaitGroup
	for i := range int32(3) {
		server := httptest.NewUnstartedServer(nil)
		urls = append(urls, "http://"+server.Listener.Addr().String())
		o := cluster.Options{Node: i, Peers: peers, Listener: listeners[i], URL: urls[i], Store: oncelog.Options{FS: oncelog.NewMemFS()}}
		node := must(cluster.Open("data", o))
		nodes = append(nodes, node)
		front := must(cluster.NewForwarder(node, cluster.ForwarderOptions{}))
		server.Config.Handler = front
		server.Start()
		t.Cleanup(func() {
			leads.Wait()
			server.Close()
			check(node.Close(context.Background()))
		})
		leads.Go(func() {
			err := lead(t.Context(), node, front, settings{window: time.Hour, warehouse: warehouseURL})
			if t.Context().Err() == nil {
				t.Errorf("node %d has stopped: %v", i, err)
			}
		})
	}
	var turn atomic.Int64
	shopDuring(t, func() string { return urls[turn.Add(1)%3] }, w, func(progress func()) {
		for _, to := range []int32{1, 2} {
			for progress(); nodes[to].Status().Leader != to; progress() {
				t.Log("transfer:", nodes[max(nodes[to].Status().Leader, 0)].Transfer(t.Context(), to))
			}
		}
	})
}
