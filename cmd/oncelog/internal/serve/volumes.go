package serve

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// mount is a line of /proc/self/mountinfo. Its paths keep the escapes of that file.
type mount struct {
	source string // the mounted directory, from the root of its file system
	point  string
	kind   string // of the file system
}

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
	mounts := readMounts(root)
	own := mountOf(mounts, resolved(dir))
	if own.isTemporary() {
		s.volatile = temporaryName
		s.warn("the data directory is lost with the container, because it lies on %s; "+
			"to keep the data, move it to a named volume, a bind mount or a persistent volume", temporaryName)
	}
	isLasting := !own.isTemporary() && own.kind != "overlay" && own.kind != "tmpfs"
	if isLasting && (!s.isDefaultDir || kafkaVolumes[own.point] != "") {
		return
	}
	for _, m := range mounts {
		if logDir := kafkaVolumes[m.point]; logDir != "" && m != own && !m.isTemporary() {
			s.warn("the volume at %s is not used, and the data is in %s. To use the volume, set KAFKA_LOG_DIRS=%s", m.point, s.dir, logDir)
			return
		}
	}
}

func (m mount) isTemporary() bool { return temporaryVolumes.MatchString(m.source) }

// readMounts returns the mounts of the process, or none if the system does not list them.
func readMounts(root fs.FS) (mounts []mount) {
	text, _ := fs.ReadFile(root, "proc/self/mountinfo")
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if dash := slices.Index(fields, "-"); dash >= 6 && dash+1 < len(fields) {
			mounts = append(mounts, mount{source: fields[3], point: fields[4], kind: fields[dash+1]})
		}
	}
	return mounts
}

// mountOf returns the mount that contains an absolute path: the one with the longest mount point, and the last of several.
func mountOf(mounts []mount, path string) (found mount) {
	path = strings.ReplaceAll(path, " ", `\040`) + "/"
	for _, m := range mounts {
		if len(m.point) >= len(found.point) && strings.HasPrefix(path, strings.TrimSuffix(m.point, "/")+"/") {
			found = m
		}
	}
	return found
}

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
