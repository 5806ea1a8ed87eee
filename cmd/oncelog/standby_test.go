package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/tutorial"
)

// changing matches what differs between two runs of the guide: times, lags, versions, terms, and which voter leads.
var changing = regexp.MustCompile(`\d{4}-\d\d-\d\d\S+|\b[\d.]+m?s\b|\bv\d\S+|\(devel\)|leader|follower|\b\d\b`)

// TestStandbyGuide runs the commands of the guide in one shell, on a loopback address of its own, and compares their output.
func TestStandbyGuide(t *testing.T) {
	sample.Slow(t)
	steps, err := tutorial.Steps(filepath.Join(repository, "docs/how-to/standby.md"))
	if err != nil || len(steps) < 30 {
		t.Fatalf("the guide has %d commands: %v", len(steps), err)
	}
	const mark = "-- next step --\n"
	s := newSite(t)
	script := "trap 'kill -9 $(jobs -p) 2> /dev/null' EXIT\nexec 3>&1\n"
	for _, step := range steps { // The shell's own reports of ended jobs are left out.
		script += fmt.Sprintf("{ %s\n} 2>&3 || exit\nprintf -- '%s'\n", strings.ReplaceAll(step.Command, "127.0.0.1", s.host), mark)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", script)
	shell.Dir, shell.WaitDelay = s.dir, time.Second
	shell.Cancel = func() error { return shell.Process.Signal(syscall.SIGTERM) }
	out, err := shell.Output()
	outputs := strings.Split(string(out), mark)
	if err != nil {
		t.Fatalf("%s: %v\n%s", steps[min(len(outputs), len(steps))-1].Command, err, outputs[len(outputs)-1])
	}
	killed := regexp.MustCompile(`(?m)^bash: line \d+: +\d+ Killed .*\n`)
	steady := func(text string) string {
		text = strings.ReplaceAll(killed.ReplaceAllString(text, ""), s.host, "127.0.0.1")
		return strings.Join(strings.Fields(changing.ReplaceAllString(text, "_")), " ")
	}
	for i, step := range steps {
		if steady(outputs[i]) != steady(step.Output) {
			t.Errorf("%s prints\n%swant\n%s", step.Command, outputs[i], step.Output)
		}
	}
}

// TestStandby_Shown: clients never see a standby, and operators see it everywhere.
func TestStandby_Shown(t *testing.T) {
	sample.Slow(t)
	s := newSite(t)
	const key, list = " --cluster-key DIR/key.pem", " --cluster 1=HOST:19191,2=HOST:19192"
	s.write("key.pem", s.want(0, "PRIVATE KEY", "cluster key"))
	s.write("other.pem", s.want(0, "PRIVATE KEY", "cluster key"))
	s.write("rack.properties", "broker.rack=far\n")
	s.serve(1, " --cluster 1=HOST:19191 --create-topics"+key)
	s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
	s.want(0, "every write needs both nodes", "cluster add 2=HOST:19192 --server HOST:19091")
	s.want(0, "standby", "cluster role 2 standby --server HOST:19091")
	s.want(0, "removed", "cluster remove 2 --server HOST:19091")
	s.want(0, "added", "cluster add 2=HOST:19192 --standby --server HOST:19091")
	s.page(1, "metrics", `(?s)standby_lag_seconds\{node="2"\} \+Inf.*standby_ready\{node="2"\} 0`)
	s.want(0, "the standby does not answer", "cluster status --wait --server HOST:19091")
	s.page(1, "health", "(?s)^200 ok.*does not answer")
	s.want(2, "is not current", "cluster role 2 voter --server HOST:19091")
	s.want(2, "is no role", "cluster role 2 leader --server HOST:19091")
	s.produce(1, "apples")

	s.serve(2, list+key+" --config DIR/rack.properties")
	s.page(2, "ready", "^200 ok")
	s.page(2, "health", "^200 ok")
	s.page(2, "ok-to-stop", "^200 ok")
	s.page(2, "metrics", `(?s)oncelog_cluster_is_standby 1.*standby_lag_seconds\{node="2"\} [01]\.`)
	s.page(1, "", `(?s)<h2 id="standbys">.*19192.*>ready<`)
	s.page(2, "", `(?s)<h2 id="standbys">.*this one`)
	s.want(2, "never leads", "cluster lead 2 --server HOST:19091")
	s.produce(2, "pears")
	s.checkHiddenFromClients(2)

	s.want(2, "Stop the standby first", "cluster failover DIR/n2"+key)
	s.stop(2, syscall.SIGTERM)
	s.want(2, "the voter 1 runs", "cluster failover DIR/n2 --main-is-lost"+key)
	s.want(2, "unknown whether node 1 runs", "cluster failover DIR/n2 --main-is-lost")
	s.want(2, "unknown whether node 1 runs", "cluster failover DIR/n2 --main-is-lost --cluster-key DIR/other.pem")
	s.want(2, "no such file", "cluster failover DIR/missing")

	s.write("timers.properties", "oncelog.timers=later:orders\n")
	s.serve(2, list+key+" --config DIR/timers.properties")
	s.page(2, "ready", "^503 .*oncelog.timers")
	s.page(2, "health", "^503 This standby is not ready")
	s.stop(1, syscall.SIGTERM)
	s.want(0, "is a voter, not a standby", "cluster failover DIR/n1"+key)
	s.serve(1, " --cluster 1=HOST:19191"+key)
	s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
	s.want(0, "removed", "cluster remove 2 --server HOST:19091")
}

// checkHiddenFromClients asks a standby for the brokers, for the quorum, and for records as a consumer of its rack.
func (s *site) checkHiddenFromClients(standby int) {
	client, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("%s:1909%d", s.host, standby)))
	noError(s.T, err)
	defer client.Close()
	server := client.SeedBrokers()[0]
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(s.Context(), server)
	noError(s.T, err)
	orders := metadata.Topics[0]
	for _, topic := range metadata.Topics {
		if *topic.Topic == "orders" {
			orders = topic
		}
	}
	if len(metadata.Brokers) != 1 || metadata.Brokers[0].NodeID != 1 || len(orders.Partitions[0].Replicas) != 1 {
		s.Errorf("the standby names the brokers %+v, and the replicas %v", metadata.Brokers, orders.Partitions[0].Replicas)
	}

	fetch, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	fetch.Rack, fetch.Topics = "far", []kmsg.FetchRequestTopic{{Topic: "orders", TopicID: orders.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	fetched, err := fetch.RequestWith(s.Context(), server)
	noError(s.T, err)
	if p := fetched.Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code || len(p.RecordBatches) > 0 {
		s.Errorf("the standby answers a Fetch with the code %d and %d bytes", p.ErrorCode, len(p.RecordBatches))
	}

	describe := kmsg.NewPtrDescribeQuorumRequest()
	describe.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	quorum, err := describe.RequestWith(s.Context(), server)
	noError(s.T, err)
	if p := quorum.Topics[0].Partitions[0]; len(p.CurrentVoters) != 1 || len(p.Observers) != 1 || p.Observers[0].LastCaughtUpTimestamp <= 0 {
		s.Errorf("the quorum has the voters %+v, and the observers %+v", p.CurrentVoters, p.Observers)
	}
}
