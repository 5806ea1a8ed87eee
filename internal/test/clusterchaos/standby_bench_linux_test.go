package clusterchaos

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkStandby measures three voters beside a standby. Only the connections to the standby go through a proxy, which
// adds 50 ms in each direction. The rates are medians of the ratios of alternating rounds.
func BenchmarkStandby(b *testing.B) {
	const standby, rounds = 4, 5
	s := newTwoSites(b, func(node int) bool { return node == standby })
	s.links.line.latency.Store(int64(50 * time.Millisecond))
	s.order(1, "cluster lead 1")
	s.order(1, "topic create load --partitions 1")
	signal := func(signal syscall.Signal) { s.must(s.running[standby].Cmd.Process.Signal(signal)) }
	var hanging, slow []float64
	for range rounds {
		alone := s.commitRate()
		s.add(1, standby, "--standby")
		s.awaitStandby(1)
		signal(syscall.SIGSTOP)
		hanging = append(hanging, s.commitRate()/alone)
		signal(syscall.SIGCONT)
		s.awaitStandby(1)
		s.links.line.rate.Store(200_000)
		slow = append(slow, s.commitRate()/alone)
		s.links.line.rate.Store(0)
		s.running[standby].Kill()
		s.order(1, "cluster remove %d", standby)
	}
	b.Logf("beside a hanging standby %.2f, beside a slow one %.2f", hanging, slow)
	b.ReportMetric(median(hanging), "rate-beside-hanging")
	b.ReportMetric(median(slow), "rate-beside-slow")

	b.ReportMetric(s.writeAndWeigh(), "MiB-resident-alone")
	s.order(1, "topic delete load")
	s.order(1, "topic create load --partitions 1")
	s.add(1, standby, "--standby")
	s.awaitStandby(1)
	lags := s.lagsAt(20_000_000, 15*time.Second)
	b.ReportMetric(median(lags), "s-median-lag")
	b.ReportMetric(slices.Max(lags), "s-largest-lag")

	signal(syscall.SIGSTOP)
	b.ReportMetric(s.writeAndWeigh(), "MiB-resident-beside-absent")
	b.ReportMetric(s.raftLogSize(), "MiB-Raft-log-beside-absent")
	b.ReportMetric(0, "ns/op")
}

func median(list []float64) float64 { return slices.Sorted(slices.Values(list))[len(list)/2] }

func loadClient() *kgo.Client {
	return siteClient(siteAddress(portClients, 1), kgo.DefaultProduceTopic("load"), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
}

// commitRate returns how many records of 1 KiB 16 writers get acknowledged in a second, each one after the other.
func (s *twoSites) commitRate() float64 {
	const length = 2 * time.Second
	var commits atomic.Int64
	var writers sync.WaitGroup
	end := time.Now().Add(length)
	for range 16 {
		writers.Go(func() {
			client := loadClient()
			defer client.Close()
			for value := make([]byte, 1024); time.Now().Before(end); commits.Add(1) {
				if err := client.ProduceSync(s.Context(), &kgo.Record{Value: value}).FirstErr(); err != nil {
					s.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	return float64(commits.Load()) / length.Seconds()
}

// lagsAt returns the lags that the leader reports while it gets some bytes in each second.
func (s *twoSites) lagsAt(rate int, length time.Duration) (seconds []float64) {
	ctx, cancel := context.WithTimeout(s.Context(), length)
	defer cancel()
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		client, value := loadClient(), make([]byte, rate/100)
		defer client.Close()
		for next := time.Now(); ctx.Err() == nil; next = next.Add(10 * time.Millisecond) {
			time.Sleep(time.Until(next))
			client.Produce(s.Context(), &kgo.Record{Value: value}, nil)
		}
		if err := client.Flush(s.Context()); err != nil {
			s.Error(err)
		}
	})
	for ; ctx.Err() == nil; time.Sleep(170 * time.Millisecond) {
		lag, known := s.lag(1)
		if !known {
			s.Error("the lag is unknown")
		}
		seconds = append(seconds, lag.Seconds())
	}
	return seconds
}

// writeAndWeigh writes 2 GiB, and returns the anonymous memory of the leader in MiB.
func (s *twoSites) writeAndWeigh() float64 {
	client, value := loadClient(), make([]byte, 512<<10)
	defer client.Close()
	for range 256 {
		records := make([]*kgo.Record, 16)
		for i := range records {
			records[i] = &kgo.Record{Value: value}
		}
		s.must(client.ProduceSync(s.Context(), records...).FirstErr())
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.running[1].Cmd.Process.Pid))
	s.must(err)
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kibibytes float64
	_, err = fmt.Sscan(rest, &kibibytes)
	s.must(err)
	return kibibytes / 1024
}

// raftLogSize returns the size of the leader's Raft log in MiB, with its spare files.
func (s *twoSites) raftLogSize() (mebibytes float64) {
	names, err := fs.Glob(os.DirFS(filepath.Join(s.data(1), "oncelog.raft")), "*")
	s.must(err)
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(s.data(1), "oncelog.raft", name)); err == nil { // It may have been deleted.
			mebibytes += float64(info.Size()) / (1 << 20)
		}
	}
	return mebibytes
}
