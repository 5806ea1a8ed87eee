package kraft

import (
	"encoding/hex"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	nodeDir      = "../../../testdata/kafka-4.1.2-node/meta"
	nodeLog      = "00000000000000000000.log"
	nodeSnapshot = "00000000000000000057-0000000001.checkpoint"
)

// files returns the metadata log of the Kafka node, by the names of its files.
func files(t *testing.T) map[string][]byte {
	entries, err := os.ReadDir(filepath.Join(nodeDir, Dir))
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for _, e := range entries {
		if all[e.Name()], err = os.ReadFile(filepath.Join(nodeDir, Dir, e.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func readFiles(t *testing.T, all map[string][]byte, tornEnd bool) (*Cluster, error) {
	mem := vfs.NewMem()
	if err := mem.Mkdir(Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, b := range all {
		if err := vfs.Replace(mem, filepath.Join(Dir, name), b); err != nil {
			t.Fatal(err)
		}
	}
	return ReadCluster(mem, ".", tornEnd)
}

// starts returns the positions of the batches of a file.
func starts(t *testing.T, file []byte) (list []int) {
	for pos := 0; pos < len(file); {
		b, err := batch.Parse(file[pos:])
		if err != nil {
			t.Fatal(err)
		}
		list, pos = append(list, pos), pos+len(b)
	}
	return list
}

// TestReadCluster_Kafka gets the last state of the node, with and without its snapshot.
func TestReadCluster_Kafka(t *testing.T) {
	for _, without := range []string{"", nodeSnapshot} {
		all := files(t)
		delete(all, without)
		c, err := readFiles(t, all, false)
		if err != nil {
			t.Fatal(err)
		}
		topics := map[string]map[string]string{}
		for _, topic := range c.Topics {
			topics[topic.Name] = topic.Configs
		}
		want := map[string]map[string]string{
			"accounts": {"cleanup.policy": "compact", "delete.retention.ms": "1000"}, "clicks": nil, "again": nil, "payroll": {"retention.ms": "-1"},
			"orders": {"retention.ms": "2592000000", "max.message.bytes": "5000000", "message.timestamp.type": " LogAppendTime", "preallocate": "FALSE"},
		}
		if len(c.Topics) != len(want) || !maps.EqualFunc(topics, want, maps.Equal) {
			t.Errorf("topics: %v", c.Topics)
		}
		if c.Brokers[""]["message.max.bytes"] != "3000000" || c.Brokers["3"]["log.index.interval.bytes"] != "8192" {
			t.Errorf("brokers: %v", c.Brokers)
		}
		if len(c.Rules) != 2 || !slices.Contains(c.Rules, Rule{2, "payroll", 3, "User:hr", "*", 3, 3}) || !slices.Contains(c.Rules, Rule{3, "hr-", 4, "User:hr", "*", 3, 3}) {
			t.Errorf("rules: %v", c.Rules)
		}
		if len(c.Credentials) != 2 || !slices.Equal(c.Users(), []string{"hr"}) {
			t.Errorf("%d credentials of %v", len(c.Credentials), c.Users())
		}
	}
}

// TestReadCluster_Damaged: no damage gives an earlier state, in which payroll has a retention of
// one second. Only the loss of the end is accepted, and only if the caller asks for that.
func TestReadCluster_Damaged(t *testing.T) {
	log, snapshot := starts(t, files(t)[nodeLog]), starts(t, files(t)[nodeSnapshot])
	last, middle := log[len(log)-1], len(log)-4
	for name, c := range map[string]struct {
		damage func(map[string][]byte)
		end    bool
	}{
		"last batch torn":    {func(f map[string][]byte) { f[nodeLog] = f[nodeLog][:len(f[nodeLog])-1] }, true},
		"last batch flipped": {func(f map[string][]byte) { f[nodeLog][last+70] ^= 1 }, true},
		"last batch gone":    {func(f map[string][]byte) { f[nodeLog] = f[nodeLog][:last] }, true},
		"batch flipped":      {func(f map[string][]byte) { f[nodeLog][log[middle]+70] ^= 1 }, false},
		"batch gone":         {func(f map[string][]byte) { f[nodeLog] = slices.Delete(f[nodeLog], log[middle], log[middle+1]) }, false},
		"log gone":           {func(f map[string][]byte) { delete(f, nodeLog) }, false},
		"snapshot cut, start of the log gone": {func(f map[string][]byte) {
			f[nodeSnapshot], f[nodeLog] = f[nodeSnapshot][:snapshot[1]], f[nodeLog][log[1]:]
		}, false},
		"snapshot flipped, log short": {func(f map[string][]byte) { f[nodeSnapshot][snapshot[1]+70] ^= 1; f[nodeLog] = f[nodeLog][:log[2]] }, false},
		"empty":                       {func(f map[string][]byte) { clear(f); f[nodeLog] = nil }, false},
	} {
		all := files(t)
		c.damage(all)
		if _, err := readFiles(t, all, false); err == nil {
			t.Errorf("%s: no error", name)
		}
		if _, err := readFiles(t, all, true); (err == nil) != c.end {
			t.Errorf("%s, a torn end accepted: %v", name, err)
		}
	}
}

// TestReadCluster_DamagedSnapshot: an older snapshot or the whole log replaces it.
func TestReadCluster_DamagedSnapshot(t *testing.T) {
	want, err := readFiles(t, files(t), false)
	if err != nil {
		t.Fatal(err)
	}
	second := starts(t, files(t)[nodeSnapshot])[1]
	for name, damage := range map[string]func(map[string][]byte){
		"cut":     func(f map[string][]byte) { f[nodeSnapshot] = f[nodeSnapshot][:second] },
		"flipped": func(f map[string][]byte) { f[nodeSnapshot][second+70] ^= 1 },
		"newer one": func(f map[string][]byte) {
			f["00000000000000000058-0000000001.checkpoint"], f[nodeLog] = nil, f[nodeLog][starts(t, f[nodeLog])[1]:]
		},
	} {
		all := files(t)
		damage(all)
		if got, err := readFiles(t, all, false); err != nil || !reflect.DeepEqual(got.Access, want.Access) || !reflect.DeepEqual(got.Topics, want.Topics) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// TestReadCluster_Others: quotas and group configurations are read, and what is not taken over is named, unless it was removed.
func TestReadCluster_Others(t *testing.T) {
	quota := func(key, remove string) string { // of the user hr, with any client id
		return "\x01\x0e\x00\x03\x05user\x03hr\x00\x0aclient-id\x00\x00\x02" + key + "\x40\x90\x00\x00\x00\x00\x00\x00" + remove + "\x00"
	}
	token := func(id string) string {
		return "\x01\x0a\x00\x02o\x02o\x02\x02r" + string(make([]byte, 24)) + "\x02" + id + "\x00"
	}
	records := []string{quota("a", "\x00"), quota("b", "\x00"), quota("a", "\x01"), strings.Replace(quota("c", "\x00"), "\x40\x90", "\x7f\xf0", 1),
		token("x"), token("y"), "\x01\x1a\x00\x02x\x00", "\x01\x04\x00\x20\x02g\x02c\x021\x00", "\x01\x04\x00\x10\x02m\x02c\x021\x00",
		"\x01\x04\x00\x20\x02h\x02c\x021\x00", "\x01\x04\x00\x20\x02h\x02c\x00\x00"}
	for i, r := range records {
		records[i] = hex.EncodeToString([]byte(r))
	}
	c, err := readFiles(t, map[string][]byte{nodeLog: batchOf(t, records)}, false)
	if want := []string{"delegation tokens (1)", "c of client metrics m", `quota c of default client-id and user "hr"`}; err != nil || !slices.Equal(c.Others, want) {
		t.Fatalf("%+v, %v", c, err)
	}
	if want := []Quota{{map[string]*string{"user": new("hr"), "client-id": nil}, "b", 1024}}; !reflect.DeepEqual(c.Quotas, want) {
		t.Errorf("got the quotas %v, want %v", c.Quotas, want)
	}
	if want := map[string]map[string]string{"g": {"c": "1"}}; !reflect.DeepEqual(c.Groups, want) {
		t.Errorf("got the groups %v, want %v", c.Groups, want)
	}
}

// TestReadCluster_Transactions: records of a transaction count only if it ends.
func TestReadCluster_Transactions(t *testing.T) {
	const begin, end, abort = "01 17 00 00", "01 18 00 00", "01 19 00 00"
	set := func(key string) string {
		return hex.EncodeToString([]byte("\x01\x04\x00\x02\x07orders\x02" + key + "\x021\x00"))
	}
	log := batchOf(t, []string{ordersTopic, begin, set("a"), end, begin, set("b"), abort, set("c"), begin, set("d"), ordersRemoved})
	c, err := readFiles(t, map[string][]byte{nodeLog: log}, false)
	if err != nil || len(c.Topics) != 1 {
		t.Fatalf("%v, %v", c, err)
	}
	for _, topic := range c.Topics {
		if !maps.Equal(topic.Configs, map[string]string{"a": "1", "c": "1"}) {
			t.Errorf("got %v", topic.Configs)
		}
	}
}
