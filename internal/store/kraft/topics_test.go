package kraft

import (
	"encoding/hex"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// TestReadTopics reads topics and their configurations in the form that Kafka 4.1 writes them.
func TestReadTopics(t *testing.T) {
	config := func(resource byte, name, key, value string) string {
		b := []byte{1, 4, 0, resource}
		for _, s := range []string{name, key, value} {
			b = append(append(b, byte(len(s)+1)), s...)
		}
		return hex.EncodeToString(append(b, 0))
	}
	mem := vfs.NewMem()
	if topics, err := ReadTopics(mem, "data"); err != nil || topics != nil {
		t.Errorf("without metadata: %v, %v", topics, err)
	}
	for _, dir := range []string{"data", "data/" + Dir} {
		if err := mem.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	created := func(name string) string {
		return hex.EncodeToString([]byte("\x01\x02\x00\x02" + name + strings.Repeat(name, 16) + "\x00"))
	}
	b := batchOf(t, []string{
		created("a"), created("b"), created("c"), created("d"),
		config(topicResource, "a", "remote.storage.enable", "true"),
		config(topicResource, "b", "remote.storage.enable", "true"),
		config(topicResource, "b", "remote.storage.enable", "false"),
		config(topicResource, "c", "retention.ms", "true"),
		config(4, "d", "remote.storage.enable", "true"), // of a broker
	})
	if err := vfs.Replace(mem, filepath.Join("data", Dir, "00000000000000000000.log"), b); err != nil {
		t.Fatal(err)
	}
	want := map[string]Topic{}
	for _, name := range []string{"a", "b", "c", "d"} {
		want[name] = Topic{ID: [16]byte([]byte(strings.Repeat(name, 16))), Tiered: name == "a"}
	}
	if got, err := ReadTopics(mem, "data"); err != nil || !maps.Equal(got, want) {
		t.Errorf("%v, %v, want %v", got, err, want)
	}
}
