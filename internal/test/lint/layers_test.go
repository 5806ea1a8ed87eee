package lint

import (
	"slices"
	"testing"
)

// layer is one row of the table in docs/internals/architecture.md.
type layer struct {
	name    string
	folders []string
}

// layers lists the folders of the module from the bottom to the top. A package belongs to
// the longest folder that contains it, and "" is the root package alone. It may import the
// packages of its own folder and of the folders before it. Tests may import any package.
var layers = []layer{
	{"Basics", []string{"internal/basics"}},
	{"Formats and files", []string{"batch", "internal/storage", "internal/vfs", "index", "log/bucket"}},
	{"Parts of a partition", []string{"internal/partition"}},
	{"Partition", []string{"log"}},
	{"Parts of a store", []string{"internal/store"}},
	{"Services of a store", []string{"internal/tier", "internal/share", "internal/timers", "internal/fsck", "txn"}},
	{"Library", []string{"", "txn/sqltx", "txn/examples"}},
	{"Cluster", []string{"internal/cluster", "cluster"}},
	{"Broker", []string{"internal/brokerstatus", "broker"}},
	{"Benchmarks", []string{"internal/measure", "bench"}},
	{"Command", []string{"cmd"}},
	{"Tests", []string{"internal/test"}},
}

// dependency is the import of one package by another.
type dependency struct{ from, to string }

// exceptions lists the imports that are allowed although a rule forbids them.
var exceptions = []dependency{
	// The catalog reads the table of uploaded segments.
	{"internal/store/catalog", "internal/tier"},
	// All options get the same check of their units, which a program could do without.
	{"txn/sqltx", "internal/basics/units"},
	// A failed function gets the check of its tables that Producer.Transact gives it, which a program could do without.
	{"txn/sqltx", "internal/basics/owner"},
	// The helpers of the command's tests inject faults.
	{"cmd/oncelog/internal/clitest", "internal/vfs/faultfs"},
}

// prohibition forbids imports that the order of the layers would allow.
type prohibition struct {
	// from has the folders that the rule binds, with all packages below them. If it is nil,
	// the rule binds all packages outside the folders of except.
	from   []string
	except []string
	// to has the forbidden packages, or folders of the table of layers.
	to     []string
	reason string
}

var prohibitions = []prohibition{
	{
		from:   []string{"internal/cluster/replica"},
		to:     []string{"internal/cluster"},
		reason: "a replica knows nothing of Raft or of other nodes",
	},
	{
		from:   []string{"broker/internal/membership", "broker/internal/quota", "internal/share/delivery"},
		to:     []string{"internal/basics/clock", "internal/vfs", "log", "internal/store/catalog", ""},
		reason: "a pure state machine does no I/O, and gets the time from its caller",
	},
	{
		from:   []string{"broker/examples", "cluster/examples", "txn/examples", "txn/sqltx"},
		to:     []string{"internal/basics", "internal/vfs", "internal/partition", "internal/store", "internal/tier", "internal/share", "internal/timers", "internal/fsck", "internal/cluster"},
		reason: "it shows what a program can do with the public API",
	},
	{
		except: []string{"cmd", "internal/test"},
		to:     []string{"log/bucket/s3bucket"},
		reason: "only programs that use S3 link the AWS SDK",
	},
	{
		except: []string{"internal/test"},
		to:     []string{"internal/vfs/faultfs", "internal/vfs/vfstest", "internal/tier/membucket", "internal/basics/spill/spilltest"},
		reason: "it is for tests only",
	},
}

// forbids reports whether the rule forbids an import.
func (p prohibition) forbids(d dependency) bool {
	if p.from != nil && !withinAny(d.from, p.from) {
		return false
	}
	if withinAny(d.from, p.except) {
		return false
	}
	folder, _ := folderOf(d.to)
	return slices.Contains(p.to, d.to) || slices.Contains(p.to, folder)
}

// folderOf returns the folder of the table that a package belongs to, and its position from
// the bottom. The position is -1 if the package is in no layer.
func folderOf(pkg string) (folder string, position int) {
	position = -1
	next := 0
	for _, l := range layers {
		for _, f := range l.folders {
			if within(pkg, f) && len(f) >= len(folder) {
				folder = f
				position = next
			}
			next++
		}
	}
	return folder, position
}

// objection returns the reason why an import is forbidden, or "" if it is allowed. It
// does not consider the exceptions.
func objection(d dependency) string {
	if within(d.to, "internal/test") && !within(d.from, "internal/test") {
		return "the product imports nothing from internal/test, and a seeded bug belongs in a patch in internal/test/bugs"
	}
	_, importer := folderOf(d.from)
	_, imported := folderOf(d.to)
	if imported > importer {
		return "imports point downward in the table of internal/test/lint/layers_test.go"
	}
	for _, p := range prohibitions {
		if p.forbids(d) {
			return p.reason
		}
	}
	return ""
}

// checkOurs reports packages that are in no layer, and forbidden imports of this module.
func checkOurs(s *source) (complaints []string) {
	if _, position := folderOf(s.pkg()); position < 0 {
		return []string{s.at(s.file.Package, "package %q is in no layer: move it into a folder of the table in internal/test/lint/layers_test.go", s.pkg())}
	}
	for _, d := range s.dependencies() {
		reason := objection(d.dependency)
		if reason != "" && !slices.Contains(exceptions, d.dependency) {
			complaints = append(complaints, s.at(d.pos, "%q may not import %q: %s", d.from, d.to, reason))
		}
	}
	return complaints
}

// TestLayers_NothingStale checks that the rules name only folders that exist, because a
// rule for a folder that has moved forbids nothing. Each exception must still be needed.
func TestLayers_NothingStale(t *testing.T) {
	sources := load(t)
	var named []string
	for _, l := range layers {
		named = append(named, l.folders...)
	}
	for _, p := range prohibitions {
		named = slices.Concat(named, p.from, p.except, p.to)
	}
	for _, folder := range named {
		if !slices.ContainsFunc(sources, func(s *source) bool { return within(s.pkg(), folder) }) {
			t.Errorf("a rule names %q, which has no package", folder)
		}
	}

	imported := map[dependency]bool{}
	for _, s := range sources {
		for _, d := range s.dependencies() {
			imported[d.dependency] = true
		}
	}
	for _, d := range exceptions {
		if !imported[d] || objection(d) == "" {
			t.Errorf("the exception for %q to import %q is not needed: remove it", d.from, d.to)
		}
	}
}
