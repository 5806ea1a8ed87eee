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
	"internal/basics/ordered":            {},
	"internal/basics/crc32c":             {},
	"batch":                              {"internal/basics/crc32c"},
	"log/storage":                        {"batch", "internal/basics/owner"},
	"internal/partition/topic":           {"log/storage"},
	"internal/basics/clock":              {},
	"internal/basics/invariant":          {},
	"internal/basics/owner":              {},
	"internal/basics/bufpool":            {},
	"internal/basics/wait":               {"internal/basics/invariant"},
	"internal/basics/work":               {"internal/basics/wait"},
	"internal/basics/overlap":            {},
	"internal/basics/bandwidth":          {},
	"internal/basics/wire":               {},
	"internal/basics/cgroup":             {},
	"internal/test/memoryfit":            {},
	"internal/test/port":                 {},
	"internal/test/serveproc":            {},
	"internal/test/sample":               {},
	"internal/test/tutorial":             {},
	"internal/partition/eventlog":        {"internal/basics/text", "log/storage"},
	"internal/basics/text":               {},
	"internal/basics/sharetag":           {},
	"internal/basics/txntag":             {},
	"internal/basics/version":            {},
	"internal/measure/stats":             {},
	"internal/measure/loadgen":           {"batch"},
	"internal/test/lint":                 {},
	"internal/vfs":                       {"log/storage", "internal/basics/invariant"},
	"internal/vfs/vfstest":               {"internal/vfs"},
	"internal/vfs/faultfs":               {"internal/vfs", "internal/basics/invariant"},
	"internal/partition/checkpoint":      {"internal/basics/text", "log/storage", "internal/partition/topic", "internal/vfs", "internal/basics/invariant"},
	"index":                              {"internal/vfs", "internal/basics/invariant"},
	"internal/store/kraft":               {"internal/basics/wire", "batch", "internal/partition/segment", "internal/partition/topic", "internal/vfs"},
	"internal/partition/producerstate":   {"internal/basics/crc32c", "log/storage", "batch", "internal/basics/invariant"},
	"internal/partition/leaderepoch":     {"internal/partition/checkpoint", "internal/partition/topic", "internal/vfs"},
	"internal/store/grouprecord":         {"log/storage", "internal/basics/wire"},
	"internal/test/bugs":                 {},
	"internal/test/plant":                {},
	"internal/partition/segment":         {"internal/basics/ordered", "batch", "index", "internal/partition/wal", "internal/vfs", "internal/basics/invariant"},
	"internal/partition/wal":             {"internal/basics/wait", "batch", "internal/partition/wal/buffer", "internal/partition/wal/journal", "internal/vfs"},
	"internal/partition/wal/buffer":      {"internal/basics/wait", "internal/basics/ordered", "log/storage", "batch", "internal/vfs", "internal/basics/invariant"},
	"internal/partition/wal/journal":     {"batch", "internal/basics/wait", "internal/basics/overlap", "internal/vfs", "internal/basics/invariant"},
	"internal/partition/quorum":          {"internal/partition/topic", "internal/partition/wal"},
	"internal/partition/logdir":          {"log/storage", "internal/partition/checkpoint", "internal/partition/topic", "internal/vfs"},
	"internal/partition/logscan":         {"internal/partition/logdir", "log/storage", "batch", "index", "internal/partition/checkpoint", "internal/partition/producerstate", "internal/partition/segment", "internal/partition/wal", "internal/partition/topic", "internal/vfs"},
	"internal/partition/logscan/verify":  {"internal/partition/logdir", "internal/partition/logscan", "log/storage", "batch", "index", "internal/partition/checkpoint", "internal/partition/producerstate", "internal/partition/segment", "internal/partition/topic", "internal/vfs"},
	"internal/partition/logscan/inplace": {"internal/partition/logscan", "batch", "internal/partition/checkpoint", "internal/partition/segment", "internal/vfs"},
	"internal/partition/logscan/repair":  {"internal/basics/owner", "internal/partition/logscan/verify", "internal/partition/logscan", "log/storage", "batch", "index", "internal/partition/checkpoint", "internal/partition/producerstate", "internal/partition/segment", "internal/vfs"},
	"internal/partition/cleaner":         {"internal/basics/wait", "internal/basics/bandwidth", "log/storage", "batch", "index", "internal/basics/clock", "internal/partition/segment"},
	"log/internal/epochs":                {"batch", "internal/partition/checkpoint", "internal/partition/segment", "internal/vfs"},
	"log/internal/snapshots":             {"internal/partition/segment", "internal/vfs"},
	"log/internal/throttle":              {},
	"log/internal/frontier":              {"log/storage", "internal/basics/ordered", "internal/partition/producerstate", "internal/basics/wait"},
	"log": {"internal/partition/logdir", "log/internal/frontier", "log/internal/throttle", "internal/basics/work", "log/internal/epochs", "log/internal/snapshots", "internal/partition/eventlog", "internal/partition/cleaner", "internal/basics/ordered", "internal/partition/quorum", "internal/partition/logscan/verify", "internal/partition/logscan/repair", "internal/partition/logscan", "internal/partition/leaderepoch", "internal/basics/bufpool", "internal/basics/owner", "log/storage", "batch", "index", "internal/basics/clock", "internal/partition/producerstate", "internal/partition/segment", "internal/partition/wal",
		"internal/partition/checkpoint", "internal/basics/wait", "internal/partition/topic", "internal/vfs", "internal/basics/invariant"},
	"internal/store/hook":         {"batch", "internal/basics/owner", "log", "log/storage"},
	"internal/store/datadir":      {"internal/partition/logdir", "internal/basics/text", "log", "internal/partition/logscan", "log/storage", "batch", "internal/store/kraft", "internal/partition/leaderepoch", "internal/partition/wal", "internal/partition/segment", "internal/partition/checkpoint", "internal/partition/topic", "internal/vfs", "internal/basics/invariant"},
	"internal/fsck":               {"internal/tier", "internal/tier/salvage", "log/bucket", "internal/store/datadir", "log", "internal/partition/logscan", "internal/partition/logscan/verify", "internal/partition/logscan/repair", "log/storage", "batch", "internal/store/kraft", "internal/partition/wal", "internal/partition/segment", "internal/partition/checkpoint", "internal/partition/topic", "internal/vfs"},
	"internal/store/catalog":      {"internal/partition/producerstate", "internal/basics/work", "internal/tier", "internal/partition/logscan/inplace", "internal/partition/eventlog", "internal/partition/cleaner", "internal/partition/quorum", "internal/store/datadir", "internal/partition/leaderepoch", "internal/store/statetopic", "internal/store/hook", "internal/basics/owner", "log/storage", "log", "internal/basics/clock", "internal/store/kraft", "batch", "internal/partition/wal", "internal/partition/segment", "internal/partition/checkpoint", "internal/basics/wait", "internal/partition/topic", "internal/vfs", "internal/basics/invariant"},
	"internal/store/topicconfig":  {"internal/store/catalog", "internal/partition/topic", "log", "batch"},
	"internal/store/takeover":     {"internal/store/topicconfig", "internal/store/catalog", "internal/store/kraft"},
	"internal/store/follow":       {"internal/store/datadir", "internal/partition/checkpoint", "internal/partition/segment", "internal/partition/wal", "internal/partition/topic", "internal/vfs"},
	"internal/store/statetopic":   {"internal/store/staterecord", "internal/store/hook", "log", "batch", "internal/partition/topic", "internal/basics/wire"},
	"internal/store/consumerview": {"log", "batch", "index", "internal/basics/invariant"},
	"internal/store/scan":         {"internal/store/consumerview", "log", "batch"},
	"internal/store/grouplag":     {"internal/store/scan", "internal/store/consumerview", "log"},
	"internal/store/offsets":      {"internal/store/statetopic", "internal/store/hook", "log/storage", "log", "internal/store/grouprecord", "internal/basics/clock", "batch", "internal/partition/topic", "internal/basics/invariant"},
	"txn":                         {"internal/store/statetopic", "internal/store/hook", "internal/basics/owner", "log/storage", "log", "internal/basics/wire", "internal/basics/wait", "internal/basics/clock", "batch", "internal/partition/topic", "internal/basics/invariant"},
	"txn/sqltx":                   {"", "txn"},
	"internal/cluster/replica":    {"", "log", "internal/basics/clock", "internal/store/offsets", "internal/store/statetopic", "internal/store/topicconfig", "internal/store/catalog", "internal/store/datadir", "internal/store/kraft", "internal/partition/quorum", "internal/store/hook", "internal/vfs"},
	"": {"internal/basics/ordered", "internal/tier/logreader", "internal/share/queuecache", "internal/store/grouplag", "internal/store/scan", "internal/share", "internal/tier/fetcher", "internal/tier", "internal/tier/manager", "internal/tier/salvage", "internal/tier/points", "log/bucket", "internal/partition/cleaner", "internal/partition/quorum", "internal/store/datadir", "internal/fsck", "internal/store/takeover", "internal/store/topicconfig", "internal/basics/bufpool", "internal/store/follow", "internal/store/statetopic", "internal/store/hook", "internal/basics/owner", "log/storage", "txn", "internal/store/offsets", "internal/store/consumerview", "internal/store/catalog", "internal/basics/clock", "log", "internal/partition/wal", "internal/partition/segment",
		"internal/partition/producerstate", "index", "batch", "internal/partition/checkpoint", "internal/partition/topic", "internal/vfs", "internal/basics/invariant", "internal/basics/wait"},
	"internal/store/staterecord":      {"batch", "log/storage", "internal/basics/wire"},
	"internal/share/delivery":         {"internal/store/staterecord", "internal/basics/invariant"},
	"internal/share":                  {"internal/tier/fetcher", "internal/store/grouplag", "internal/share/delivery", "internal/store/staterecord", "internal/store/catalog", "internal/store/offsets", "internal/store/statetopic", "internal/store/grouprecord", "internal/store/consumerview", "internal/partition/producerstate", "internal/store/hook", "internal/basics/owner", "internal/basics/clock", "internal/basics/wait", "internal/partition/topic", "log", "log/storage", "batch"},
	"internal/share/queuecache":       {"internal/share", "internal/store/consumerview", "log", "batch"},
	"internal/cluster/transport":      {"internal/basics/wait", "internal/cluster/protocol", "internal/basics/bufpool"},
	"internal/cluster/protocol":       {"internal/basics/clock", "internal/basics/bufpool", "internal/basics/crc32c", "internal/basics/wire"},
	"internal/cluster/nodefile":       {"internal/cluster/protocol", "internal/basics/crc32c", "internal/vfs"},
	"internal/cluster/raftlog":        {"internal/basics/bufpool", "internal/basics/crc32c", "internal/basics/invariant", "internal/vfs"},
	"internal/cluster/node":           {"internal/basics/wait", "internal/basics/bandwidth", "", "internal/basics/clock", "internal/cluster/replica", "internal/cluster/protocol", "internal/cluster/nodefile", "internal/cluster/raftlog", "internal/basics/bufpool", "internal/basics/invariant", "internal/basics/overlap", "internal/vfs"},
	"internal/cluster/member":         {"internal/basics/version", "", "internal/cluster/node", "internal/cluster/protocol", "internal/cluster/transport"},
	"cluster":                         {"internal/basics/wait", "", "internal/basics/text", "internal/cluster/member", "internal/cluster/node", "internal/cluster/transport"},
	"cluster/examples/kv":             {"", "cluster"},
	"broker/internal/membership":      {"internal/store/grouprecord", "log/storage", "internal/basics/wire"},
	"broker/internal/memory":          {"internal/basics/wait"},
	"broker/internal/weight":          {},
	"broker/internal/refusal":         {"broker/errorcode"},
	"broker/internal/clientlog":       {"internal/basics/text"},
	"broker/internal/persisted":       {"", "broker/errorcode", "broker/internal/refusal"},
	"broker/internal/fetchsession":    {"", "batch", "broker/errorcode", "broker/internal/memory", "broker/internal/refusal", "broker/internal/weight"},
	"broker/internal/auth":            {"", "internal/store/kraft", "broker/errorcode", "broker/internal/refusal", "broker/internal/scram", "broker/internal/persisted", "broker/internal/bearer"},
	"broker/internal/bearer":          {"internal/basics/wait", "internal/basics/text", "internal/vfs"},
	"broker/internal/groups":          {"", "batch", "broker/errorcode", "broker/internal/clientlog", "broker/internal/membership", "broker/internal/memory", "broker/internal/refusal", "internal/share"},
	"broker/internal/sharesession":    {"internal/share", "log/storage", "broker/errorcode", "broker/internal/memory", "broker/internal/refusal"},
	"broker/internal/quota":           {"broker/errorcode", "broker/internal/refusal"},
	"broker/internal/scram":           {},
	"broker":                          {"internal/basics/wait", "internal/store/hook", "internal/basics/text", "internal/basics/sharetag", "internal/basics/txntag", "internal/vfs", "", "cluster", "internal/cluster/member", "internal/cluster/node", "internal/store/topicconfig", "internal/store/kraft", "log", "log/storage", "txn", "batch", "index", "internal/basics/bufpool", "broker/errorcode", "broker/internal/memory", "broker/internal/weight", "broker/internal/membership", "broker/internal/refusal", "broker/internal/clientlog", "broker/internal/persisted", "broker/internal/fetchsession", "broker/internal/auth", "broker/internal/bearer", "broker/internal/groups", "broker/internal/quota", "broker/internal/sharesession", "internal/share", "internal/partition/quorum"},
	"broker/brokertest":               {"", "broker"},
	"broker/examples/minibroker":      {"", "batch", "txn", "broker/errorcode"},
	"broker/errorcode":                {"", "log", "txn", "batch"},
	"internal/test/replay":            {"", "batch", "txn", "broker", "broker/errorcode"},
	"internal/test/differential":      {"internal/test/replay", "broker/errorcode"},
	"internal/test/pipeline":          {"internal/store/hook", "", "batch", "txn"},
	"internal/test/access":            {"*"},
	"internal/test/demo":              {"", "bench", "internal/test/pipeline"},
	"internal/test/benchmain":         {"bench", "internal/measure/stats"},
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
	"internal/measure/changelog":      {"", "internal/store/hook", "log", "batch"},
	"internal/test/cleanmodel":        {"batch"},
	"internal/test/rig":               {"", "batch", "internal/vfs", "internal/vfs/faultfs", "log", "internal/store/catalog", "internal/store/datadir", "internal/test/plant", "internal/test/verdict", "internal/test/wrapfs"},
	"internal/test/verdict":           {"batch", "log", "log/storage", "internal/store/datadir", "internal/fsck", "internal/partition/segment", "internal/partition/topic", "internal/vfs"},
	"internal/test/sim":               {"internal/test/rig", "internal/test/cleanmodel", "internal/partition/cleaner", "internal/store/datadir", "internal/store/hook", "", "internal/store/catalog", "log", "batch", "index", "internal/partition/producerstate", "internal/partition/checkpoint", "internal/partition/segment", "internal/partition/wal", "internal/partition/topic", "internal/vfs", "internal/vfs/faultfs", "internal/basics/invariant"},
	"internal/test/tiersim":           {},
	"internal/test/txnsim":            {"internal/tier/membucket", "internal/test/rig", "internal/test/cleanmodel", "internal/store/hook", "", "log", "batch", "txn", "internal/vfs", "internal/vfs/faultfs"},
	"internal/test/queuesim":          {"internal/test/rig", "internal/store/hook", "internal/store/statetopic", "internal/basics/wire", "", "batch", "txn", "internal/vfs", "internal/vfs/faultfs"},
	"internal/test/interop":           {"*"},
	"bench":                           {"internal/basics/wait", "internal/measure/stats", "internal/measure/changelog", "internal/store/hook", "internal/basics/text", "internal/vfs", "", "txn", "log", "batch"},
	"cmd/oncelog":                     {"*"},
	"cmd/oncelog/internal/ui":         {"*"},
	"cmd/oncelog/internal/keystore":   {"internal/basics/text"},
	"cmd/oncelog/internal/settings":   {"*"},
	"cmd/oncelog/internal/admin":      {"*"},
	"cmd/oncelog/internal/client":     {"*"},
	"cmd/oncelog/internal/clustercmd": {"*"},
	"internal/test/clusterdemo":       {"internal/test/serveproc"},
	"cmd/oncelog/internal/offline":    {"*"},
	"cmd/oncelog/internal/dump":       {"*"},
	"cmd/oncelog/internal/consume":    {"*"},
	"cmd/oncelog/internal/remote":     {"*"},
	"cmd/oncelog/internal/profile":    {"cmd/oncelog/internal/settings", "internal/basics/text"},
	"cmd/oncelog/internal/profilecmd": {"*"},
	"cmd/oncelog/internal/publish":    {"cmd/oncelog/internal/reference", "bench", "internal/measure/stats"},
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
	"log/bucket":                     {"log/storage", "internal/basics/bufpool", "internal/vfs"},
	"log/bucket/s3bucket":            {"log/bucket"},
	"internal/test/s3test":           {"internal/test/serveproc", "internal/test/port"},
	"cmd/oncelog/internal/bucketurl": {"internal/basics/wait", "log/bucket", "log/bucket/s3bucket", "internal/vfs"},
	"internal/test/tierbench":        {"internal/test/benchmain", "", "batch", "bench", "log/bucket", "log/bucket/s3bucket", "internal/measure/stats", "internal/test/s3test", "internal/tier/membucket"},
	"internal/tier/membucket":        {"internal/basics/wait", "log/bucket"},
	"internal/tier/object":           {"log/bucket", "log/storage", "batch", "index", "internal/basics/bufpool", "internal/basics/crc32c", "internal/partition/segment"},
	"internal/tier/fetcher":          {"internal/basics/wait", "internal/tier/object", "log/bucket", "batch", "index", "internal/basics/bufpool"},
	"internal/tier":                  {"internal/tier/object", "internal/store/datadir", "internal/store/statetopic", "internal/store/hook", "internal/basics/crc32c", "log", "log/bucket", "log/storage", "batch"},
	"internal/tier/logreader":        {"internal/tier", "internal/tier/fetcher", "internal/tier/object", "internal/store/consumerview", "internal/store/hook", "log", "log/storage"},
	"internal/tier/salvage":          {"internal/tier", "internal/tier/object", "log/bucket", "batch", "index"},
	"internal/tier/points": {"internal/basics/wait", "internal/tier", "internal/tier/object", "internal/store/catalog", "internal/store/datadir", "internal/partition/logscan", "internal/partition/segment", "internal/basics/clock",
		"internal/partition/wal", "internal/partition/topic", "internal/vfs", "log", "log/bucket", "log/storage", "batch"},
	"internal/tier/manager": {"internal/basics/wait", "internal/basics/bandwidth", "internal/tier", "internal/tier/object", "internal/store/catalog", "internal/partition/quorum", "internal/store/hook", "internal/basics/clock",
		"internal/basics/crc32c", "internal/vfs", "batch", "log", "log/bucket", "log/storage"},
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
		"internal/basics/bandwidth":     {"golang.org/x/time/rate"},
		"internal/measure/loadgen":      {"github.com/twmb/franz-go", "github.com/HdrHistogram/hdrhistogram-go"},
		"internal/test/tierbench":       {"github.com/aws/aws-sdk-go-v2"},
		"log/bucket/s3bucket":           {"github.com/aws/aws-sdk-go-v2", "github.com/aws/smithy-go"},
		"broker/internal/bearer":        {"github.com/go-jose/go-jose/v4"},
		"cmd/oncelog/internal/client":   {"golang.org/x/oauth2"},
		"internal/test/openid":          {"github.com/go-jose/go-jose/v4"},
		"internal/test/oauthcheck":      {"github.com/twmb/franz-go", "golang.org/x/oauth2"},
		"internal/cluster":              {"go.etcd.io/raft/v3", "google.golang.org/protobuf/proto"},
		"internal/test/clusterdemo":     {"github.com/twmb/franz-go"},
		"internal/test/queuesim":        {"internal/test/rig", "internal/store/hook", "internal/store/statetopic", "internal/basics/wire", "", "batch", "txn", "internal/vfs", "internal/vfs/faultfs"},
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
