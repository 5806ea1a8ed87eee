package lint

import (
	"strings"
	"testing"
)

// TestRules checks that each rule reports a violation, and accepts similar code that is
// allowed.
func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, rule, path, content string
		want                      string // in the only complaint; "": none
	}{
		{"upward", "imports of ours", "batch/x.go", "package batch\nimport _ \"" + module + "/log\"\n", `"batch" may not import "log"`},
		{"root from below", "imports of ours", "log/x.go", "package log\nimport _ \"" + module + "\"\n", `may not import ""`},
		{"downward", "imports of ours", "log/x.go", "package log\nimport _ \"" + module + "/batch\"\n", ""},
		{"upward within a layer", "imports of ours", "batch/x.go", "package x\nimport _ \"" + module + "/index\"\n", "point downward"},
		{"same folder", "imports of ours", "internal/partition/new/x.go", "package x\nimport _ \"" + module + "/internal/partition/wal\"\n", ""},
		{"folder inside a higher one", "imports of ours", "internal/storage/x.go", "package x\nimport _ \"" + module + "/internal/vfs\"\n", "point downward"},
		{"folder inside a lower one", "imports of ours", "txn/sqltx/x.go", "package x\nimport _ \"" + module + "\"\n", ""},
		{"exception", "imports of ours", "internal/store/catalog/x.go", "package x\nimport _ \"" + module + "/internal/tier\"\n", ""},
		{"below an exception", "imports of ours", "internal/store/catalog/x.go", "package x\nimport _ \"" + module + "/internal/tier/manager\"\n", "point downward"},
		{"exception of another package", "imports of ours", "internal/store/offsets/x.go", "package x\nimport _ \"" + module + "/internal/tier\"\n", "point downward"},
		{"node from replica", "imports of ours", "internal/cluster/replica/x.go", "package x\nimport _ \"" + module + "/internal/cluster/raftlog\"\n", "nothing of Raft"},
		{"node from quorum", "imports of ours", "internal/partition/quorum/x.go", "package x\nimport _ \"" + module + "/internal/cluster/raftlog\"\n", "point downward"},
		{"files from a state machine", "imports of ours", "broker/internal/membership/x.go", "package x\nimport _ \"" + module + "/internal/vfs\"\n", "pure state machine"},
		{"store from a state machine", "imports of ours", "broker/internal/quota/x.go", "package x\nimport _ \"" + module + "\"\n", "pure state machine"},
		{"types from a state machine", "imports of ours", "internal/share/delivery/x.go", "package x\nimport _ \"" + module + "/internal/storage\"\n", ""},
		{"internals from an example", "imports of ours", "broker/examples/minibroker/x.go", "package x\nimport _ \"" + module + "/internal/store/hook\"\n", "public API"},
		{"S3 from a library", "imports of ours", "broker/x.go", "package x\nimport _ \"" + module + "/log/bucket/s3bucket\"\n", "AWS SDK"},
		{"S3 from the command", "imports of ours", "cmd/oncelog/x.go", "package x\nimport _ \"" + module + "/log/bucket/s3bucket\"\n", ""},
		{"faults from the product", "imports of ours", "log/x.go", "package x\nimport _ \"" + module + "/internal/vfs/faultfs\"\n", "for tests only"},
		{"faults from a suite", "imports of ours", "internal/test/sim/x.go", "package x\nimport _ \"" + module + "/internal/vfs/faultfs\"\n", ""},
		{"suite from the product", "imports of ours", "bench/x.go", "package x\nimport _ \"" + module + "/internal/test/port\"\n", "nothing from internal/test"},
		{"test", "imports of ours", "batch/x_test.go", "package batch\nimport _ \"" + module + "/log\"\n", ""},
		{"command", "imports of ours", "cmd/oncelog/x.go", "package main\nimport _ \"" + module + "/internal/partition/segment\"\n", ""},
		{"seeded bug", "imports of ours", "cmd/oncelog/x.go", "package main\nimport _ \"" + module + "/internal/test/plant\"\n", "belongs in a patch"},
		{"no layer", "imports of ours", "internal/shed/x.go", "package shed\n", "in no layer"},
		{"Raft in replica", "imports of others", "internal/cluster/replica/x.go", "package x\nimport _ \"go.etcd.io/raft/v3\"\n", "may not import"},
		{"Raft in quorum", "imports of others", "internal/partition/quorum/x.go", "package x\nimport _ \"go.etcd.io/raft/v3\"\n", "may not import"},
		{"Raft in node", "imports of others", "internal/cluster/node/x.go", "package x\nimport _ \"go.etcd.io/raft/v3\"\n", ""},
		{"standard log", "imports of others", "index/x_test.go", "package index\nimport _ \"log\"\n", "never imported"},
		{"slog", "imports of others", "index/x.go", "package index\nimport _ \"log/slog\"\n", ""},
		{"hot path module", "imports of others", "batch/x.go", "package batch\nimport _ \"github.com/klauspost/compress/zstd\"\n", ""},
		{"cobra in a library", "imports of others", "log/x.go", "package log\nimport _ \"github.com/spf13/cobra\"\n", "may not import"},
		{"cobra in the command", "imports of others", "cmd/oncelog/x.go", "package main\nimport _ \"github.com/spf13/cobra\"\n", ""},
		{"kmsg in a library", "imports of others", "log/x.go", "package log\nimport _ \"github.com/twmb/franz-go/pkg/kmsg\"\n", "may not import"},
		{"like an allowed one", "imports of others", "log/x.go", "package log\nimport _ \"github.com/klauspost/compressor\"\n", "may not import"},
		{"x/sys but not unix", "imports of others", "log/x.go", "package log\nimport _ \"golang.org/x/sys/cpu\"\n", "may not import"},
		{"groups mixed", "import groups", "log/x.go", "package log\nimport (\n\t_ \"golang.org/x/sys/unix\"\n\t_ \"io\"\n)\n", "three groups"},
		{"groups not apart", "import groups", "log/x.go", "package log\nimport (\n\t_ \"io\"\n\t_ \"" + module + "/batch\"\n)\n", "three groups"},
		{"groups", "import groups", "log/x.go", "package log\nimport (\n\t_ \"io\"\n\n\t_ \"golang.org/x/sys/unix\"\n\n\t_ \"" + module + "/batch\"\n)\n", ""},
		{"odds", "package name", "internal/util/x.go", "package util\n", "names nothing"},
		{"ends", "package name", "internal/common/disk/x.go", "package disk\n", "names nothing"},
		{"bare function", "exported comments", "log/x.go", "package log\nfunc F() {}\n", "F needs"},
		{"bare type", "exported comments", "log/x.go", "package log\ntype T int\n", "T needs"},
		{"bare constant", "exported comments", "log/x.go", "package log\nconst (\n\ta = 1\n\tB = 2\n)\n", "B needs"},
		{"comment of a group", "exported comments", "log/x.go", "package log\n// Sizes.\nconst (\n\tA = 1\n\tB = 2\n)\n", ""},
		{"constants of a type", "exported comments", "log/x.go", "package log\n// T is.\ntype T int\nconst (\n\tA T = 1\n\tB T = 2\n)\n", ""},
		{"constants of a bare type", "exported comments", "log/x.go", "package log\ntype t int\nconst (\n\tA t = 1\n)\n", "A needs"},
		{"comment behind", "exported comments", "log/x.go", "package log\nconst A = 1 // one\n", ""},
		{"bare method", "exported comments", "log/x.go", "package log\nfunc (t *T) M() {\n\tf()\n\tg()\n}\n", "M needs"},
		{"accessor", "exported comments", "log/x.go", "package log\nfunc (t *T) M() int { return t.m }\n", ""},
		{"method of a private type", "exported comments", "log/x.go", "package log\nfunc (t *t) M() {\n}\n", ""},
		{"prints", "quiet libraries", "log/x.go", "package log\nfunc f() { fmt.Println() }\n", "fmt.Println"},
		{"reads the environment", "quiet libraries", "log/x.go", "package log\nvar e = os.Getenv(`X`)\n", "os.Getenv"},
		{"command prints", "quiet libraries", "cmd/oncelog/x.go", "package main\nfunc f() { fmt.Println() }\n", ""},
		{"formats", "quiet libraries", "log/x.go", "package log\nvar s = fmt.Sprintf(`x`)\n", ""},
		{"plain atomic", "typed atomics", "log/x.go", "package log\nvar n = atomic.LoadInt64(p)\n", "typed atomic"},
		{"typed atomic", "typed atomics", "log/x.go", "package log\nvar n atomic.Int64\n", ""},
		{"untyped hook", "typed access", "log/x.go", "package log\nvar Hook func(store any) error\n", "any in its type"},
		{"empty interface", "typed access", "log/x.go", "package log\nvar Hook interface{}\n", "any in its type"},
		{"private variable", "typed access", "log/x.go", "package log\nvar sink any\n", ""},
		{"init fills a hook", "typed access", "log/x.go", "package log\nimport \"a/hook\"\nfunc init() { hook.F = f }\n", "another package"},
		{"init fills a field", "typed access", "log/x.go", "package log\nfunc init() { table.F = f }\n", ""},
		{"not formatted", "gofmt", "log/x.go", "package  log\n", "gofmt"},
		{"formatted", "gofmt", "log/x.go", "package log\n", ""},
		{"unlocked elsewhere", "hand-over", "internal/partition/wal/journal/x.go", "package journal\nfunc (j *Journal) Due() {\n\tdefer j.flushMu.Unlock()\n}\n", "only release may unlock flushMu"},
		{"unlocked where it is handed over", "hand-over", "internal/partition/wal/journal/x.go", "package journal\nfunc (j *Journal) release() { j.flushMu.Unlock() }\n", ""},
		{"another lock", "hand-over", "internal/partition/wal/journal/x.go", "package journal\nfunc (j *Journal) Err() { j.queue.mu.Unlock() }\n", ""},
		{"tried lock", "attempts", "internal/partition/wal/journal/x.go", "package journal\nvar ok = j.flushMu.TryLock()\n", "wait.Handover"},
		{"tried lock with a reason", "attempts", "x.go", "package oncelog\nvar ok = p.gate.TryRLock()\n", ""},
		{"dropped send", "attempts", "log/x.go", "package log\nfunc f() { select { case c <- 0:\ndefault: } }\n", "wait.Offer"},
		{"refused send", "attempts", "log/x.go", "package log\nfunc f() { select { case c <- 0:\ndefault: return } }\n", ""},
		{"old word in a comment", "words", "batch/x.go", "package batch\n// f is the\n// door of a leader.\nfunc f() {}\n", `"door", write: API`},
		{"old words over a line", "words", "batch/x.go", "package batch\n\nfunc f() {\n\t// It is carried\n\t// out.\n}\n", "write: complete"},
		{"old word in a test's name", "words", "batch/x_test.go", "package batch\nfunc TestReader_TellsOffset() {}\n", `"Tells", write: returns`},
		{"old word in a method's name", "words", "batch/x.go", "package batch\nfunc (l *Log) latchAndTell() {}\n", `"Tell", write: returns`},
		{"old word as a part", "words", "batch/x.go", "package batch\n// f is indoors.\nfunc f() {}\n", ""},
		{"one machine", "portable paths", "log/x_test.go", "package log\n\nconst dir = \"/ro" + "ot/data\"\n", "one machine"},
	} {
		t.Run(strings.ReplaceAll(c.rule+"/"+c.name, " ", "-"), func(t *testing.T) {
			s, err := parse(c.path, []byte(c.content))
			if err != nil {
				t.Fatal(err)
			}
			got := rules[c.rule](s)
			if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want)) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestRulePackageComments(t *testing.T) {
	for content, want := range map[string]int{
		"package log\n":                           1,
		"// About nothing.\npackage log\n":        1,
		"// Package log is a log.\npackage log\n": 0,
		"// Command log logs.\npackage main\n":    0,
	} {
		s, err := parse("log/x.go", []byte(content))
		if err != nil {
			t.Fatal(err)
		}
		if got := checkPackageComments([]*source{s}); len(got) != want {
			t.Errorf("%q: got %q", content, got)
		}
	}
}
