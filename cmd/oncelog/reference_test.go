package main

import (
	"context"
	"flag"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/reference"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/serve"
	"github.com/oncelog/oncelog/internal/test/port"
)

var writeDocs = flag.Bool("docs", false, "write the generated pages of the manual instead of checking them")

// repository is the root of the module.
const repository = "../.."

// TestReference checks that the generated parts of the manual are up to date. With -docs it writes them.
func TestReference(t *testing.T) {
	single, node := startForReference(t, false), startForReference(t, true)
	metrics, err := reference.ReadMetrics("internal/admin")
	noError(t, err)
	checkExported(t, node, metrics)
	checkDefaults(t, single)
	results, err := reference.ReadResults([]byte(readInRepository(t, "bench/results.json")))
	noError(t, err)
	noError(t, results.CheckPublishable())
	readme, err := reference.Replace(readInRepository(t, "README.md"), "results", results.Headlines())
	noError(t, err)
	readme, err = reference.Replace(readme, "figure", results.Lead())
	noError(t, err)
	formats, err := reference.FileFormats(readInRepository(t, "docs/reference/file-formats.md"))
	noError(t, err)
	compatibility := readInRepository(t, "docs/reference/compatibility.md")
	compatibility, err = reference.KafkaAPIs(compatibility, apiVersionsOf(t, single), apiVersionsOf(t, node))
	noError(t, err)
	for name, want := range map[string]string{
		"README.md":                              readme,
		"docs/images/benchmarks.svg":             results.Chart(),
		"docs/reference/benchmarks.md":           results.Page(),
		"docs/reference/broker-configuration.md": reference.BrokerConfiguration(),
		"docs/reference/compatibility.md":        compatibility,
		"docs/reference/file-formats.md":         formats,
		"docs/reference/metrics.md":              reference.Metrics(metrics),
		"docs/reference/topic-configuration.md":  reference.TopicConfiguration(),
	} {
		if *writeDocs {
			noError(t, os.WriteFile(filepath.Join(repository, name), []byte(want), 0o644))
		} else if readInRepository(t, name) != want {
			t.Errorf("%s is stale: run 'make docs'", name)
		}
	}
}

// TestRootHelp_ListsDirectoryCommands compares the list in the help with the usage lines of the commands.
func TestRootHelp_ListsDirectoryCommands(t *testing.T) {
	want := "These commands take a log directory: " + strings.Join(directoryCommands(newRootCommand()), ", ") + "."
	if help := strings.Join(strings.Fields(rootHelp), " "); !strings.Contains(help, want) {
		t.Errorf("rootHelp lacks %q", want)
	}
}

// directoryArgument matches the usage line of a command that takes a log directory.
var directoryArgument = regexp.MustCompile(`\bDIR\b`)

// directoryCommands returns the names of all visible commands below parent that take a log directory.
func directoryCommands(parent *cobra.Command) (names []string) {
	for _, cmd := range parent.Commands() {
		if !cmd.IsAvailableCommand() {
			continue
		}
		if directoryArgument.MatchString(cmd.Use) {
			names = append(names, strings.TrimPrefix(cmd.CommandPath(), "oncelog "))
		}
		names = append(names, directoryCommands(cmd)...)
	}
	return names
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readInRepository(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(repository, name))
	noError(t, err)
	return string(content)
}

// startForReference starts a broker with default options, alone or as the only node of a cluster.
func startForReference(t *testing.T, asNode bool) *broker.Broker {
	dir, o := "", broker.Options{}
	if asNode {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		noError(t, err)
		dir, o.Cluster = t.TempDir(), &cluster.Options{Node: 1, Peers: map[int32]string{1: l.Addr().String()}, Listener: l}
	}
	b, err := broker.Start(dir, o)
	noError(t, err)
	t.Cleanup(func() { noError(t, b.Close(context.Background())) })
	return b
}

// clientForReference returns a client that retries until a new node serves.
func clientForReference(t *testing.T, b *broker.Broker) *kgo.Client {
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	noError(t, err)
	t.Cleanup(c.Close)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if err = c.Ping(t.Context()); err == nil || time.Now().After(deadline) {
			noError(t, err)
			return c
		}
	}
}

func apiVersionsOf(t *testing.T, b *broker.Broker) *kmsg.ApiVersionsResponse {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "reference", "1"
	resp, err := req.RequestWith(t.Context(), clientForReference(t, b))
	noError(t, err)
	if len(resp.ApiKeys) == 0 {
		t.Fatalf("ApiVersions lists no API, with code %d", resp.ErrorCode)
	}
	return resp
}

// checkDefaults compares the documented defaults with the values that a broker reports.
func checkDefaults(t *testing.T, b *broker.Broker) {
	described, err := kadm.NewClient(clientForReference(t, b)).DescribeBrokerConfigs(t.Context(), 1)
	noError(t, err)
	noError(t, described[0].Err)
	reported := map[string]string{}
	for _, c := range described[0].Configs {
		reported[c.Key] = c.MaybeValue()
	}
	compared := 0
	for _, section := range serve.Sections() {
		for _, d := range section.Properties {
			if value := reported[d.Name]; value != "" && d.Default != "" {
				if compared++; value != d.Default {
					t.Errorf("the manual gives %s the default %s, and the broker reports %s", d.Name, d.Default, value)
				}
			}
		}
	}
	if compared < 20 {
		t.Errorf("only %d defaults were compared", compared)
	}
}

// checkExported checks that each metric that a node exports was found in the source, with its type.
func checkExported(t *testing.T, b *broker.Broker, metrics []reference.Metric) {
	clientForReference(t, b)
	ports, err := port.Reserve(1)
	noError(t, err)
	address := ports[0].String()
	a, err := admin.Start(admin.Options{Address: address, Logger: slog.New(slog.DiscardHandler)})
	noError(t, err)
	defer a.Close()
	a.Serves(b, b.Addr(), false)
	resp, err := http.Get("http://" + address + "/metrics")
	noError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	noError(t, err)
	exported := regexp.MustCompile(`(?m)^# TYPE (oncelog_\w+) (\w+)$`).FindAllStringSubmatch(string(text), -1)
	for _, e := range exported {
		if !slices.ContainsFunc(metrics, func(m reference.Metric) bool { return m.Name == e[1] && m.Type == e[2] }) {
			t.Errorf("the broker exports the %s %s, and reference.ReadMetrics does not find it", e[2], e[1])
		}
	}
	if len(exported) < 40 {
		t.Errorf("only %d metrics were compared", len(exported))
	}
}
