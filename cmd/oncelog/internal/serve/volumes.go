package serve

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/mounts"
)

// temporaryVolumes matches the directories that a runtime creates for one container or pod. They lie on the host's
// disk, so only their names distinguish them from the volumes that stay. The beginning of a name depends on the host.
//
// The patterns for anonymous volumes end with the volume. A cluster that runs in Docker, such as kind, keeps its
// persistent volumes inside one.
var temporaryVolumes = regexp.MustCompile(strings.Join([]string{
	`/[0-9a-f]{64}/_data$`,                           // Docker, Podman and nerdctl
	`/containers/[0-9a-f]{64}/volumes/[0-9a-f]{64}$`, // containerd
	`/[0-9a-f]{64}/userdata/mounts/[0-9a-f]{64}$`,    // CRI-O
	`/volumes/kubernetes\.io~empty-dir/`,
}, "|"))

// temporaryName names such a volume in messages.
const temporaryName = "an anonymous or temporary volume"

// kafkaVolumes has the places at which users of Kafka's images mount a volume, with the log directory in each. A
// Compose file for such an image need not name that directory in log.dirs.
var kafkaVolumes = map[string]string{
	"/var/lib/kafka":           "/var/lib/kafka/data", // Confluent
	"/var/lib/kafka/data":      "/var/lib/kafka/data",
	"/tmp/kraft-combined-logs": "/tmp/kraft-combined-logs", // Apache
	"/tmp/kafka-logs":          "/tmp/kafka-logs",
	"/bitnami":                 "/bitnami/kafka/data", // Bitnami
	"/bitnami/kafka":           "/bitnami/kafka/data",
	"/bitnami/kafka/data":      "/bitnami/kafka/data",
	"/kafka":                   "/kafka/data", // Debezium and wurstmeister
	"/kafka/data":              "/kafka/data",
}

// checkVolumes warns if the data lies on a volume that ends with the container. It also warns of a volume for Kafka
// that stays unused, unless the user has chosen another lasting place. The store itself reports a container's own layer.
func (s *serving) checkVolumes(root fs.FS) {
	dir, _, err := s.place()
	if s.memory || err != nil { // run reports the error.
		return
	}
	all, err := mounts.Read(root)
	if err != nil { // Only Linux lists its mounts.
		return
	}
	own := mounts.Containing(all, resolved(dir))
	if isTemporary(own) {
		s.volatile = temporaryName
		s.warn("the data directory is lost with the container, because it lies on %s; "+
			"to keep the data, move it to a named volume, a bind mount or a persistent volume", temporaryName)
	}
	isLasting := !isTemporary(own) && own.Kind != "overlay" && own.Kind != "tmpfs"
	if isLasting && (!s.isDefaultDir || kafkaVolumes[own.Point] != "") {
		return
	}
	for _, m := range all {
		if logDir := kafkaVolumes[m.Point]; logDir != "" && m != own && !isTemporary(m) {
			s.warn("the volume at %s is not used, and the data is in %s. To use the volume, set KAFKA_LOG_DIRS=%s", m.Point, s.dir, logDir)
			return
		}
	}
}

func isTemporary(m mounts.Mount) bool { return temporaryVolumes.MatchString(m.Root) }

// resolved follows the symbolic links in an absolute path, whose end need not exist yet.
func resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolved(parent), filepath.Base(path))
	}
	return path
}
