package serve

import (
	"fmt"
	"strings"
	"testing"
)

func TestSettings_MisspeltKeeping(t *testing.T) {
	for name := range strings.FieldsSeq(`log.retention.days log.cleanup log.default.retention.ms log.retention.hour log.retention LOG.RETENTION.HOURS log_retention_hours
		logRetentionHours log.retension.days log.retnetion.ms logs.retention.ms lgo.retention.ms kafka.log.retention.ms
		retention.ms topic.retention.ms default.retention.ms cleanup.policy log.cleanup.polcy log.cleaner.policy
		offsets.retention.ms offset.retention.minutes delete.retention.ms log.delete.retention.ms log.cleaner.delete.retention.hours
		min.compaction.lag.ms log.cleaner.min.compaction.lag timers onclog.timers oncelog.timer
		KAFKA_LOG_RETENTION_DAYS KAFKA_CFG_RETENTION_MS KAFKA_LOG__RETENTION__HOURS KAFKA_TIMERS ONCELOG_LOG_RETENTION_HOURS
		ONCELOG_RETENTION_MS ONCELOG_TIMER ONCELOG_TIER_CHECKPOINT_RETENTION_DAYS ONCELOG_TIER_DELETE_DELAY`) {
		file, variables := name+"=365", []string(nil)
		if strings.HasPrefix(name, "KAFKA_") || strings.HasPrefix(name, "ONCELOG_") {
			file, variables = "", []string{file}
		}
		_, err := configured(t, "log.dir=/a\n"+file, variables)
		if !strings.Contains(fmt.Sprint(err), "is not known") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// These names are from Kafka, its plugins, its charts, Kubernetes and scripts. They keep nothing that this broker has.
func TestSettings_SimilarNamesStart(t *testing.T) {
	var file, variables []string
	for name := range strings.FieldsSeq(`offsets.retention.check.interval.ms metadata.max.retention.bytes metadata.max.retention.ms
		log.cleanup.interval.mins log.cleaner.io.buffer.size log.cleaner.io.buffer.load.factor log.delete.delay.ms
		log.deletion.max.segments.per.run log.flush.offset.checkpoint.interval.ms log.message.timestamp.difference.max.ms
		log.dir.failure.timeout.ms offsets.commit.timeout.ms offsets.topic.segment.bytes request.timeout.ms
		transaction.remove.expired.transaction.cleanup.interval.ms remote.log.metadata.topic.retention.ms
		rlmm.config.remote.log.metadata.topic.retention.ms confluent.metrics.reporter.topic.retention.ms
		cruise.control.metrics.topic.retention.ms delete.records.purgatory.purge.interval.requests
		KAFKA_CFG_LOG_RETENTION_CHECK_INTERVALS_MS KAFKA_TIMEOUT ONCELOG_TIMEOUT ONCELOG_TIER_DIR ONCELOG_BACKUP_RETENTION_DAYS ONCELOG_SERVICE_PORT`) {
		if name == strings.ToUpper(name) {
			variables = append(variables, name+"=1")
		} else {
			file = append(file, name+"=1")
		}
	}
	_, err := configured(t, "log.dir=/a\n"+strings.Join(file, "\n"), variables)
	mustSucceed(t, err)
}
