package lint

import (
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// textModule decodes the files that people edit. Programs that use only the library do not link it.
const textModule = "golang.org/x/text"

// Other modules that all packages may import, that some packages may import in addition,
// and that tests may import.
var (
	libraryModules = []string{
		"golang.org/x/sys/unix",
		"golang.org/x/sys/windows",
		"github.com/cespare/xxhash/v2",
		"github.com/golang/snappy",
		"github.com/klauspost/compress",
		"github.com/pierrec/lz4/v4",
		"github.com/valyala/bytebufferpool",
	}
	raftModules = []string{"go.etcd.io/raft/v3", "google.golang.org/protobuf/proto"}
	moreModules = map[string][]string{
		"cmd":                           {"github.com/prometheus/client_golang", "github.com/spf13/cobra", "github.com/spf13/pflag", "github.com/twmb/franz-go"},
		"cmd/oncelog/internal/keystore": {"github.com/pavlo-v-chernykh/keystore-go/v4", "github.com/youmark/pkcs8", "software.sslmate.com/src/go-pkcs12", textModule},
		"bench":                         {"github.com/spf13/cobra", "github.com/twmb/franz-go/pkg/kmsg", "github.com/HdrHistogram/hdrhistogram-go"},
		"broker":                        {"github.com/twmb/franz-go/pkg/kmsg"},
		"broker/examples/minibroker":    {"github.com/twmb/franz-go/pkg/kbin"},
		"internal/basics/bandwidth":     {"golang.org/x/time/rate"},
		"internal/basics/textfile":      {textModule},
		"internal/measure/loadgen":      {"github.com/twmb/franz-go", "github.com/HdrHistogram/hdrhistogram-go"},
		"internal/measure/timeline":     {"github.com/HdrHistogram/hdrhistogram-go"},
		"internal/measure/workload":     {"github.com/twmb/franz-go", "github.com/HdrHistogram/hdrhistogram-go", "go.yaml.in/yaml/v4"},
		"cmd/oncelog/internal/measure":  {"github.com/HdrHistogram/hdrhistogram-go"},
		"log/bucket/s3bucket":           {"github.com/aws/aws-sdk-go-v2", "github.com/aws/smithy-go"},
		"broker/internal/bearer":        {"github.com/go-jose/go-jose/v4"},
		"cmd/oncelog/internal/client":   {"golang.org/x/oauth2"},
		"internal/test/kafkadir":        {"golang.org/x/tools/txtar"},
		"internal/test/openid":          {"github.com/go-jose/go-jose/v4"},
		"internal/test/oauthcheck":      {"github.com/twmb/franz-go", "golang.org/x/oauth2"},
		"internal/cluster/node":         raftModules,
		"internal/cluster/protocol":     raftModules,
		"internal/cluster/raftlog":      raftModules,
		"internal/test/clusterbench":    {"github.com/twmb/franz-go"},
		"internal/test/clusterdemo":     {"github.com/twmb/franz-go"},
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

// importSite is an import of a package of this module, with its position.
type importSite struct {
	dependency
	pos token.Pos
}

// dependencies returns the file's imports of this module. It returns none for a test, which
// may import any package.
func (s *source) dependencies() (sites []importSite) {
	if s.isTest() {
		return nil
	}
	for _, i := range s.file.Imports {
		if name, ours := ourPackage(i.Path.Value); ours {
			sites = append(sites, importSite{dependency{s.pkg(), name}, i.Pos()})
		}
	}
	return sites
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
		if !withinAny(name, allowed) {
			complaints = append(complaints, s.at(i.Pos(), "%q may not import %s", s.pkg(), name))
		}
	}
	return complaints
}

// TestImports_LibraryWithoutText follows the imports of the root package, and of all packages that it reaches.
func TestImports_LibraryWithoutText(t *testing.T) {
	sources := slices.DeleteFunc(slices.Clone(load(t)), (*source).isTest)
	reached := []string{""}
	for n := 0; n < len(reached); n++ {
		for _, s := range sources {
			if s.pkg() != reached[n] {
				continue
			}
			for _, i := range s.file.Imports {
				if name, _ := strconv.Unquote(i.Path.Value); within(name, textModule) {
					t.Error(s.at(i.Pos(), "the root package depends on %q, which therefore may not import %s", s.pkg(), name))
				}
				if pkg, ours := ourPackage(i.Path.Value); ours && !slices.Contains(reached, pkg) {
					reached = append(reached, pkg)
				}
			}
		}
	}
	if !slices.Contains(reached, "internal/basics/text") {
		t.Errorf("the root package reaches only %q", reached)
	}
}

// within reports whether a slash-separated name is folder or below it.
func within(name, folder string) bool {
	return name == folder || strings.HasPrefix(name, folder+"/")
}

// withinAny reports whether a name is within one of the folders.
func withinAny(name string, folders []string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return within(name, folder) })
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
