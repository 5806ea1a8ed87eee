package serve

import (
	"io/fs"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/volume"
	"github.com/oncelog/oncelog/internal/basics/mounts"
)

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

// checkVolumes warns if the data or its bucket lies on a volume that ends with the container. It also warns of a volume for Kafka
// that stays unused, unless the user has chosen another lasting place. The store itself reports a container's own layer.
func (s *serving) checkVolumes(root fs.FS) {
	dir, _, err := s.place()
	if s.memory || err != nil { // run reports the error.
		return
	}
	if bucket := s.tier.Dir(); bucket != "" {
		if warning := volume.Warning(root, bucket); warning != "" {
			s.warn("the bucket %s", warning)
		}
	}
	all, err := mounts.Read(root)
	if err != nil { // Only Linux lists its mounts.
		return
	}
	own := mounts.Containing(all, volume.Resolved(dir))
	if volume.IsTemporary(own) {
		s.volatile = volume.TemporaryName
		s.warn("the data directory is lost with the container, because it lies on %s; "+
			"to keep the data, move it to a named volume, a bind mount or a persistent volume", volume.TemporaryName)
	}
	isLasting := !volume.IsTemporary(own) && own.Kind != "overlay" && own.Kind != "tmpfs"
	if isLasting && (!s.isDefaultDir || kafkaVolumes[own.Point] != "") {
		return
	}
	for _, m := range all {
		if logDir := kafkaVolumes[m.Point]; logDir != "" && m != own && !volume.IsTemporary(m) {
			s.warn("the volume at %s is not used, and the data is in %s. To use the volume, set KAFKA_LOG_DIRS=%s", m.Point, s.dir, logDir)
			return
		}
	}
}
