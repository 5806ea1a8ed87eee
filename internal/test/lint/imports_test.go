package lint

import (
	"path"
	"slices"
	"strconv"
	"strings"
)

// allowedImports lists the packages of this module that each package may import; "*" means all.
// Packages import only packages further down in the architecture. Tests may import any
// package.
var allowedImports = map[string][]string{
	"internal/ordered":         {},
	"internal/crc32c":          {},
	"batch":                    {"internal/crc32c"},
	"log/storage":              {"batch", "internal/owner"},
	"internal/topic":           {"log/storage"},
	"internal/clock":           {},
	"internal/invariant":       {},
	"internal/owner":           {},
	"internal/bufpool":         {},
	"internal/wait":            {"internal/invariant"},
	"internal/work":            {"internal/wait"},
	"internal/overlap":         {},
	"internal/bandwidth":       {},
	"internal/wire":            {},
	"internal/cgroup":          {},
	"internal/test/memoryfit":  {},
	"internal/test/port":       {},
	"internal/test/serveproc":  {},
	"internal/test/sample":     {},
	"internal/test/tutorial":   {},
	"internal/eventlog":        {"internal/text", "log/storage"},
	"internal/text":            {},
	"internal/sharetag":        {},
	"internal/txntag":          {},
	"internal/version":         {},
	"internal/stats":           {},
	"internal/loadgen":         {"batch"},
	"internal/test/lint":       {},
	"internal/vfs":             {"log/storage", "internal/invariant"},
	"internal/vfs/vfstest":     {"internal/vfs"},
	"internal/vfs/faultfs":     {"internal/vfs", "internal/invariant"},
	"internal/checkpoint":      {"internal/text", "log/storage", "internal/topic", "internal/vfs", "internal/invariant"},
	"index":                    {"internal/vfs", "internal/invariant"},
	"internal/kraft":           {"internal/wire", "batch", "internal/segment", "internal/topic", "internal/vfs"},
	"internal/producerstate":   {"internal/crc32c", "log/storage", "batch", "internal/invariant"},
	"internal/leaderepoch":     {"internal/checkpoint", "internal/topic", "internal/vfs"},
	"internal/grouprecord":     {"log/storage", "internal/wire"},
	"internal/test/bugs":       {},
	"internal/test/plant":      {},
	"internal/segment":         {"internal/ordered", "batch", "index", "internal/wal", "internal/vfs", "internal/invariant"},
	"internal/wal":             {"internal/wait", "batch", "internal/wal/buffer", "internal/wal/journal", "internal/vfs"},
	"internal/wal/buffer":      {"internal/wait", "internal/ordered", "log/storage", "batch", "internal/vfs", "internal/invariant"},
	"internal/wal/journal":     {"batch", "internal/wait", "internal/overlap", "internal/vfs", "internal/invariant"},
	"internal/quorum":          {"internal/topic", "internal/wal"},
	"internal/logdir":          {"log/storage", "internal/checkpoint", "internal/topic", "internal/vfs"},
	"internal/logscan":         {"internal/logdir", "log/storage", "batch", "index", "internal/checkpoint", "internal/producerstate", "internal/segment", "internal/wal", "internal/topic", "internal/vfs"},
	"internal/logscan/verify":  {"internal/logdir", "internal/logscan", "log/storage", "batch", "index", "internal/checkpoint", "internal/producerstate", "internal/segment", "internal/topic", "internal/vfs"},
	"internal/logscan/inplace": {"internal/logscan", "batch", "internal/checkpoint", "internal/segment", "internal/vfs"},
	"internal/logscan/repair":  {"internal/owner", "internal/logscan/verify", "internal/logscan", "log/storage", "batch", "index", "internal/checkpoint", "internal/producerstate", "internal/segment", "internal/vfs"},
	"internal/cleaner":         {"internal/wait", "internal/bandwidth", "log/storage", "batch", "index", "internal/clock", "internal/segment"},
	"log/internal/epochs":      {"batch", "internal/checkpoint", "internal/segment", "internal/vfs"},
	"log/internal/snapshots":   {"internal/segment", "internal/vfs"},
	"log/internal/throttle":    {},
	"log/internal/frontier":    {"log/storage", "internal/ordered", "internal/producerstate", "internal/wait"},
	"log": {"internal/logdir", "log/internal/frontier", "log/internal/throttle", "internal/work", "log/internal/epochs", "log/internal/snapshots", "internal/eventlog", "internal/cleaner", "internal/ordered", "internal/quorum", "internal/logscan/verify", "internal/logscan/repair", "internal/logscan", "internal/leaderepoch", "internal/bufpool", "internal/owner", "log/storage", "batch", "index", "internal/clock", "internal/producerstate", "internal/segment", "internal/wal",
		"internal/checkpoint", "internal/wait", "internal/topic", "internal/vfs", "internal/invariant"},
	"internal/hook":         {"batch", "internal/owner", "log", "log/storage"},
	"internal/datadir":      {"internal/logdir", "internal/text", "log", "internal/logscan", "log/storage", "batch", "internal/kraft", "internal/leaderepoch", "internal/wal", "internal/segment", "internal/checkpoint", "internal/topic", "internal/vfs", "internal/invariant"},
	"internal/fsck":         {"internal/tier", "internal/tier/salvage", "log/bucket", "internal/datadir", "log", "internal/logscan", "internal/logscan/verify", "internal/logscan/repair", "log/storage", "batch", "internal/kraft", "internal/wal", "internal/segment", "internal/checkpoint", "internal/topic", "internal/vfs"},
	"internal/catalog":      {"internal/producerstate", "internal/work", "internal/tier", "internal/logscan/inplace", "internal/eventlog", "internal/cleaner", "internal/quorum", "internal/datadir", "internal/leaderepoch", "internal/statetopic", "internal/hook", "internal/owner", "log/storage", "log", "internal/clock", "internal/kraft", "batch", "internal/wal", "internal/segment", "internal/checkpoint", "internal/wait", "internal/topic", "internal/vfs", "internal/invariant"},
	"internal/topicconfig":  {"internal/catalog", "internal/topic", "log", "batch"},
	"internal/takeover":     {"internal/topicconfig", "internal/catalog", "internal/kraft"},
	"internal/follow":       {"internal/datadir", "internal/checkpoint", "internal/segment", "internal/wal", "internal/topic", "internal/vfs"},
	"internal/statetopic":   {"internal/share/staterecord", "internal/hook", "log", "batch", "internal/topic", "internal/wire"},
	"internal/consumerview": {"log", "batch", "index", "internal/invariant"},
	"internal/scan":         {"internal/consumerview", "log", "batch"},
	"internal/grouplag":     {"internal/scan", "internal/consumerview", "log"},
	"internal/offsets":      {"internal/statetopic", "internal/hook", "log/storage", "log", "internal/grouprecord", "internal/clock", "batch", "internal/topic", "internal/invariant"},
	"txn":                   {"internal/statetopic", "internal/hook", "internal/owner", "log/storage", "log", "internal/wire", "internal/wait", "internal/clock", "batch", "internal/topic", "internal/invariant"},
	"txn/sqltx":             {"", "txn"},
	"internal/replica":      {"", "log", "internal/clock", "internal/offsets", "internal/statetopic", "internal/topicconfig", "internal/catalog", "internal/datadir", "internal/kraft", "internal/quorum", "internal/hook", "internal/vfs"},
	"": {"internal/ordered", "internal/tier/logreader", "internal/share/queuecache", "internal/grouplag", "internal/scan", "internal/share", "internal/tier/fetcher", "internal/tier", "internal/tier/manager", "internal/tier/salvage", "internal/tier/points", "log/bucket", "internal/cleaner", "internal/quorum", "internal/datadir", "internal/fsck", "internal/takeover", "internal/topicconfig", "internal/bufpool", "internal/follow", "internal/statetopic", "internal/hook", "internal/owner", "log/storage", "txn", "internal/offsets", "internal/consumerview", "internal/catalog", "internal/clock", "log", "internal/wal", "internal/segment",
		"internal/producerstate", "index", "batch", "internal/checkpoint", "internal/topic", "internal/vfs", "internal/invariant", "internal/wait"},
	"internal/share/staterecord":      {"batch", "log/storage", "internal/wire"},
	"internal/share/delivery":         {"internal/share/staterecord", "internal/invariant"},
	"internal/share":                  {"internal/tier/fetcher", "internal/grouplag", "internal/share/delivery", "internal/share/staterecord", "internal/catalog", "internal/offsets", "internal/statetopic", "internal/grouprecord", "internal/consumerview", "internal/producerstate", "internal/hook", "internal/owner", "internal/clock", "internal/wait", "internal/topic", "log", "log/storage", "batch"},
	"internal/share/queuecache":       {"internal/share", "internal/consumerview", "log", "batch"},
	"internal/cluster/transport":      {"internal/wait", "internal/cluster/protocol", "internal/bufpool"},
	"internal/cluster/protocol":       {"internal/clock", "internal/bufpool", "internal/crc32c", "internal/wire"},
	"internal/cluster/nodefile":       {"internal/cluster/protocol", "internal/crc32c", "internal/vfs"},
	"internal/cluster/raftlog":        {"internal/bufpool", "internal/crc32c", "internal/invariant", "internal/vfs"},
	"internal/cluster/node":           {"internal/wait", "internal/bandwidth", "", "internal/clock", "internal/replica", "internal/cluster/protocol", "internal/cluster/nodefile", "internal/cluster/raftlog", "internal/bufpool", "internal/invariant", "internal/overlap", "internal/vfs"},
	"internal/cluster/member":         {"internal/version", "", "internal/cluster/node", "internal/cluster/protocol", "internal/cluster/transport"},
	"cluster":                         {"internal/wait", "", "internal/text", "internal/cluster/member", "internal/cluster/node", "internal/cluster/transport"},
	"cluster/examples/kv":             {"", "cluster"},
	"broker/internal/membership":      {"internal/grouprecord", "log/storage", "internal/wire"},
	"broker/internal/memory":          {"internal/wait"},
	"broker/internal/weight":          {},
	"broker/internal/refusal":         {"broker/errorcode"},
	"broker/internal/clientlog":       {"internal/text"},
	"broker/internal/persisted":       {"", "broker/errorcode", "broker/internal/refusal"},
	"broker/internal/fetchsession":    {"", "batch", "broker/errorcode", "broker/internal/memory", "broker/internal/refusal", "broker/internal/weight"},
	"broker/internal/auth":            {"", "internal/kraft", "broker/errorcode", "broker/internal/refusal", "broker/internal/scram", "broker/internal/persisted", "broker/internal/bearer"},
	"broker/internal/bearer":          {"internal/wait", "internal/text", "internal/vfs"},
	"broker/internal/groups":          {"", "batch", "broker/errorcode", "broker/internal/clientlog", "broker/internal/membership", "broker/internal/memory", "broker/internal/refusal", "internal/share"},
	"broker/internal/sharesession":    {"internal/share", "log/storage", "broker/errorcode", "broker/internal/memory", "broker/internal/refusal"},
	"broker/internal/quota":           {"broker/errorcode", "broker/internal/refusal"},
	"broker/internal/scram":           {},
	"broker":                          {"internal/wait", "internal/hook", "internal/text", "internal/sharetag", "internal/txntag", "internal/vfs", "", "cluster", "internal/cluster/member", "internal/cluster/node", "internal/topicconfig", "internal/kraft", "log", "log/storage", "txn", "batch", "index", "internal/bufpool", "broker/errorcode", "broker/internal/memory", "broker/internal/weight", "broker/internal/membership", "broker/internal/refusal", "broker/internal/clientlog", "broker/internal/persisted", "broker/internal/fetchsession", "broker/internal/auth", "broker/internal/bearer", "broker/internal/groups", "broker/internal/quota", "broker/internal/sharesession", "internal/share", "internal/quorum"},
	"broker/brokertest":               {"", "broker"},
	"broker/examples/minibroker":      {"", "batch", "txn", "broker/errorcode"},
	"broker/errorcode":                {"", "log", "txn", "batch"},
	"internal/test/replay":            {"", "batch", "txn", "broker", "broker/errorcode"},
	"internal/test/differential":      {"internal/test/replay", "broker/errorcode"},
	"internal/test/pipeline":          {"internal/hook", "", "batch", "txn"},
	"internal/test/access":            {"*"},
	"internal/test/demo":              {"", "bench", "internal/test/pipeline"},
	"internal/test/benchmain":         {"bench", "internal/stats"},
	"internal/test/readme":            {},
	"internal/test/openid":            {},
	"internal/test/oauthcheck":        {"internal/test/openid"},
	"internal/test/kill":              {},
	"internal/test/kernel":            {},
	"internal/test/wrapfs":            {"log/storage"},
	"internal/test/loopdisk":          {},
	"internal/test/clusterchaos":      {},
	"internal/test/tiered":            {},
	"internal/test/clustersim":        {},
	"internal/test/kafkadir":          {},
	"internal/test/releases":          {},
	"internal/test/store":             {},
	"internal/test/liveness":          {},
	"internal/test/stress":            {},
	"internal/changelog":              {"", "internal/hook", "log", "batch"},
	"internal/test/cleanmodel":        {"batch"},
	"internal/test/rig":               {"", "batch", "internal/vfs", "internal/vfs/faultfs", "log", "internal/catalog", "internal/datadir", "internal/test/plant", "internal/test/verdict", "internal/test/wrapfs"},
	"internal/test/verdict":           {"batch", "log", "log/storage", "internal/datadir", "internal/fsck", "internal/segment", "internal/topic", "internal/vfs"},
	"internal/test/sim":               {"internal/test/rig", "internal/test/cleanmodel", "internal/cleaner", "internal/datadir", "internal/hook", "", "internal/catalog", "log", "batch", "index", "internal/producerstate", "internal/checkpoint", "internal/segment", "internal/wal", "internal/topic", "internal/vfs", "internal/vfs/faultfs", "internal/invariant"},
	"internal/test/tiersim":           {},
	"internal/test/txnsim":            {"internal/tier/membucket", "internal/test/rig", "internal/test/cleanmodel", "internal/hook", "", "log", "batch", "txn", "internal/vfs", "internal/vfs/faultfs"},
	"internal/test/queuesim":          {"internal/test/rig", "internal/hook", "internal/statetopic", "internal/wire", "", "batch", "txn", "internal/vfs", "internal/vfs/faultfs"},
	"internal/test/interop":           {"*"},
	"bench":                           {"internal/wait", "internal/stats", "internal/changelog", "internal/hook", "internal/text", "internal/vfs", "", "txn", "log", "batch"},
	"cmd/oncelog":                     {"*"},
	"cmd/oncelog/internal/ui":         {"*"},
	"cmd/oncelog/internal/keystore":   {"internal/text"},
	"cmd/oncelog/internal/settings":   {"*"},
	"cmd/oncelog/internal/admin":      {"*"},
	"cmd/oncelog/internal/client":     {"*"},
	"cmd/oncelog/internal/clustercmd": {"*"},
	"internal/test/clusterdemo":       {"internal/test/serveproc"},
	"cmd/oncelog/internal/offline":    {"*"},
	"cmd/oncelog/internal/dump":       {"*"},
	"cmd/oncelog/internal/consume":    {"*"},
	"cmd/oncelog/internal/remote":     {"*"},
	"cmd/oncelog/internal/profile":    {"cmd/oncelog/internal/settings", "internal/text"},
	"cmd/oncelog/internal/profilecmd": {"*"},
	"cmd/oncelog/internal/publish":    {"cmd/oncelog/internal/reference", "bench", "internal/stats"},
	"cmd/oncelog/internal/bundle":     {"cmd/oncelog/internal/ui"},
	"cmd/oncelog/internal/source":     {"*"},
	"cmd/oncelog/internal/trimcmd":    {"*"},
	"cmd/oncelog/internal/txncmd":     {"*"},
	"cmd/oncelog/internal/quotacmd":   {"*"},
	"cmd/oncelog/internal/groupcmd":   {"*"},
	"cmd/oncelog/internal/serve":      {"*"},
	"cmd/oncelog/internal/measure":    {"*"},
	"cmd/oncelog/internal/clitest":    {"*"},
	"cmd/oncelog/internal/reference":  {"*"},

	// Segments in a bucket.
	"log/bucket":                     {"log/storage", "internal/bufpool", "internal/vfs"},
	"log/bucket/s3bucket":            {"log/bucket"},
	"internal/test/s3test":           {"internal/test/serveproc", "internal/test/port"},
	"cmd/oncelog/internal/bucketurl": {"internal/wait", "log/bucket", "log/bucket/s3bucket", "internal/vfs"},
	"internal/test/tierbench":        {"internal/test/benchmain", "", "batch", "bench", "log/bucket", "log/bucket/s3bucket", "internal/stats", "internal/test/s3test", "internal/tier/membucket"},
	"internal/tier/membucket":        {"internal/wait", "log/bucket"},
	"internal/tier/object":           {"log/bucket", "log/storage", "batch", "index", "internal/bufpool", "internal/crc32c", "internal/segment"},
	"internal/tier/fetcher":          {"internal/wait", "internal/tier/object", "log/bucket", "batch", "index", "internal/bufpool"},
	"internal/tier":                  {"internal/tier/object", "internal/datadir", "internal/statetopic", "internal/hook", "internal/crc32c", "log", "log/bucket", "log/storage", "batch"},
	"internal/tier/logreader":        {"internal/tier", "internal/tier/fetcher", "internal/tier/object", "internal/consumerview", "internal/hook", "log", "log/storage"},
	"internal/tier/salvage":          {"internal/tier", "internal/tier/object", "log/bucket", "batch", "index"},
	"internal/tier/points": {"internal/wait", "internal/tier", "internal/tier/object", "internal/catalog", "internal/datadir", "internal/logscan", "internal/segment", "internal/clock",
		"internal/wal", "internal/topic", "internal/vfs", "log", "log/bucket", "log/storage", "batch"},
	"internal/tier/manager": {"internal/wait", "internal/bandwidth", "internal/tier", "internal/tier/object", "internal/catalog", "internal/quorum", "internal/hook", "internal/clock",
		"internal/crc32c", "internal/vfs", "batch", "log", "log/bucket", "log/storage"},
}

// Other modules that all packages may import, that some packages may import in addition,
// and that tests may import.
var (
	libraryModules = []string{
		"golang.org/x/sys/unix",
		"golang.org/x/sys/windows",
		"github.com/cespare/xxhash/v2",
		"github.com/klauspost/compress",
		"github.com/pierrec/lz4/v4",
		"github.com/valyala/bytebufferpool",
	}
	moreModules = map[string][]string{
		"cmd":                           {"github.com/prometheus/client_golang", "github.com/spf13/cobra", "github.com/spf13/pflag", "github.com/twmb/franz-go"},
		"cmd/oncelog/internal/keystore": {"github.com/pavlo-v-chernykh/keystore-go/v4", "github.com/youmark/pkcs8", "software.sslmate.com/src/go-pkcs12"},
		"bench":                         {"github.com/spf13/cobra", "github.com/twmb/franz-go/pkg/kmsg", "github.com/HdrHistogram/hdrhistogram-go"},
		"broker":                        {"github.com/twmb/franz-go/pkg/kmsg"},
		"broker/examples/minibroker":    {"github.com/twmb/franz-go/pkg/kbin"},
		"internal/bandwidth":            {"golang.org/x/time/rate"},
		"internal/loadgen":              {"github.com/twmb/franz-go", "github.com/HdrHistogram/hdrhistogram-go"},
		"internal/test/tierbench":       {"github.com/aws/aws-sdk-go-v2"},
		"log/bucket/s3bucket":           {"github.com/aws/aws-sdk-go-v2", "github.com/aws/smithy-go"},
		"broker/internal/bearer":        {"github.com/go-jose/go-jose/v4"},
		"cmd/oncelog/internal/client":   {"golang.org/x/oauth2"},
		"internal/test/openid":          {"github.com/go-jose/go-jose/v4"},
		"internal/test/oauthcheck":      {"github.com/twmb/franz-go", "golang.org/x/oauth2"},
		"internal/cluster":              {"go.etcd.io/raft/v3", "google.golang.org/protobuf/proto"},
		"internal/test/clusterdemo":     {"github.com/twmb/franz-go"},
		"internal/test/queuesim":        {"internal/test/rig", "internal/hook", "internal/statetopic", "internal/wire", "", "batch", "txn", "internal/vfs", "internal/vfs/faultfs"},
		"internal/test/interop":         {"github.com/twmb/franz-go"},
		"internal/test/replay":          {"github.com/twmb/franz-go"},
		"internal/test/differential":    {"github.com/twmb/franz-go/pkg/kmsg"},
	}
	testModules = []string{
		"github.com/anishathalye/porcupine",
		"github.com/cockroachdb/datadriven",
		"github.com/go-jose/go-jose/v4",
		"github.com/rogpeppe/go-internal",
		"github.com/HdrHistogram/hdrhistogram-go",
		"github.com/twmb/franz-go",
	}
)

// checkOurs reports imports that are not in the table.
func checkOurs(s *source) (complaints []string) {
	allowed, known := allowedImports[s.pkg()]
	if !known {
		return []string{s.at(s.file.Package, "package %q has no row in the table of internal/test/lint/imports_test.go", s.pkg())}
	}
	if s.isTest() {
		return nil
	}
	for _, i := range s.file.Imports {
		name, ours := ourPackage(i.Path.Value)
		if ours && name == "internal/test/plant" && !within(s.pkg(), "internal/test") {
			complaints = append(complaints, s.at(i.Pos(), "%q may not import %q: a seeded bug belongs in a patch in internal/test/bugs", s.pkg(), name))
		} else if ours && !slices.Contains(allowed, name) && !slices.Contains(allowed, "*") {
			complaints = append(complaints, s.at(i.Pos(), "%q may not import %q: imports point downward", s.pkg(), name))
		}
	}
	return complaints
}

// ourPackage returns the folder of an imported package, and whether it is in this module.
func ourPackage(quoted string) (string, bool) {
	name, _ := strconv.Unquote(quoted)
	if name == module {
		return "", true
	}
	return strings.CutPrefix(name, module+"/")
}

// checkOthers reports imports of modules that are not listed, and of the standard log
// package, because log means the package of this module.
func checkOthers(s *source) (complaints []string) {
	allowed := slices.Clone(libraryModules)
	for folder, modules := range moreModules {
		if within(s.pkg(), folder) {
			allowed = append(allowed, modules...)
		}
	}
	if s.isTest() {
		allowed = append(allowed, testModules...)
	}
	for _, i := range s.file.Imports {
		name, _ := strconv.Unquote(i.Path.Value)
		if name == "log" {
			complaints = append(complaints, s.at(i.Pos(), "the standard log is never imported: take a *slog.Logger, and log means ours"))
		}
		if importClass(i.Path.Value) != 1 {
			continue
		}
		if !slices.ContainsFunc(allowed, func(m string) bool { return within(name, m) }) {
			complaints = append(complaints, s.at(i.Pos(), "%q may not import %s", s.pkg(), name))
		}
	}
	return complaints
}

// within reports whether a slash-separated name is folder or below it.
func within(name, folder string) bool {
	return name == folder || strings.HasPrefix(name, folder+"/")
}

// importClass returns 0 for the standard library, 1 for other modules, and 2 for this
// module.
func importClass(quoted string) int {
	name, _ := strconv.Unquote(quoted)
	if _, ours := ourPackage(quoted); ours {
		return 2
	}
	first, _, _ := strings.Cut(name, "/")
	if strings.Contains(first, ".") {
		return 1
	}
	return 0
}

// checkImportGroups requires three groups of imports with a blank line between: standard
// library, other modules, this module.
func checkImportGroups(s *source) []string {
	for n, i := range s.file.Imports {
		if n == 0 {
			continue
		}
		before := s.file.Imports[n-1]
		class, classBefore := importClass(i.Path.Value), importClass(before.Path.Value)
		lines := s.fset.Position(i.Pos()).Line - s.fset.Position(before.End()).Line
		if class < classBefore || class > classBefore && lines < 2 {
			return []string{s.at(i.Pos(), "imports stand in three groups with a blank line between: standard library, others, ours")}
		}
	}
	return nil
}

// checkPackageName reports package names without a meaning.
func checkPackageName(s *source) []string {
	name := strings.TrimSuffix(s.file.Name.Name, "_test")
	for _, bad := range []string{"util", "utils", "common", "misc", "types", "base", "helper", "helpers"} {
		if name == bad || slices.Contains(strings.Split(path.Dir(s.path), "/"), bad) {
			return []string{s.at(s.file.Name.Pos(), "a package is one noun; %q names nothing", bad)}
		}
	}
	return nil
}
