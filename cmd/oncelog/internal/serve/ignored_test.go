package serve

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// startupLog returns what the broker logs about a configuration at startup.
func startupLog(t *testing.T, file string, environment ...string) string {
	t.Helper()
	s, err := configured(t, "log.dir=/a\n"+file, environment)
	mustSucceed(t, err)
	var out strings.Builder
	s.newLogger(&out)
	return out.String()
}

// TestSettings_IgnoredAreNamed: what has no effect is named at startup, without its value.
func TestSettings_IgnoredAreNamed(t *testing.T) {
	for _, c := range []struct{ file, variables, want string }{
		{"", "ONCELOG_DURABILTY=hunter2", "ONCELOG_DURABILTY"},
		{"", "ONCELOG_NUM_PARTITIONS=hunter2", "ONCELOG_NUM_PARTITIONS"},
		{"", "KAFKA_NUM_PARTITION=hunter2", "KAFKA_NUM_PARTITION"},
		{"num.partition=hunter2", "", "num.partition"},
		{"log.flush.interval.messages=1", "ONCELOG_DURABILITY=os", "log.flush.interval.messages"},
		{"log.roll.jitter.hours=1", "", "log.roll.jitter.hours"},
		{"", "KAFKA_MIN_INSYNC_REPLICAS=3", "KAFKA_MIN_INSYNC_REPLICAS"},
		{"broker.rack=hunter2\nbroker.rack=b", "", ":2: broker.rack has no effect"},
		{"log.retention.ms=5", "KAFKA_LOG_RETENTION_HOURS=1", "log.retention.hours has no effect: log.retention.ms takes precedence"},
		{"broker.id=1\nnode.id=2", "", "broker.id has no effect"},
		{"", "KAFKA_CFG_NUM_PARTITIONS=2 KAFKA_NUM_PARTITIONS=3", "KAFKA_CFG_NUM_PARTITIONS: num.partitions has no effect"},
	} {
		if got := startupLog(t, c.file, strings.Fields(c.variables)...); !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%+v: the log has %q", c, got)
		}
	}
	if got := startupLog(t, "num.partitions=2\nnum.partitions=2\ncompression.type=lz4\nlog.roll.hours=1",
		"ONCELOG_DURABILITY=os", "KAFKA_NUM_PARTITIONS=3",
		"ONCELOG_SERVER=a:1", "ONCELOG_CLIENT_CONFIG=b", "ONCELOG_PROFILE=c", "ONCELOG_PROFILE_DIR=d"); got != "" {
		t.Errorf("with properties that take effect, the log has %q", got)
	}
}

// TestSettings_KafkaCluster: the file of one of several Kafka nodes does not start a single broker silently.
func TestSettings_KafkaCluster(t *testing.T) {
	const voters = "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093"
	for file, warns := range map[string]bool{
		voters: true, "controller.quorum.bootstrap.servers=a:9093,b:9093": true, "zookeeper.connect=a:2181": true, "process.roles=broker": true,
		"default.replication.factor=3": true, "offsets.topic.replication.factor=3": true, "transaction.state.log.replication.factor=2": true,
		"process.roles=broker,controller\ncontroller.quorum.voters=1@a:9093\noffsets.topic.replication.factor=1": false,
		voters + "\nnode.id=1\noncelog.cluster=1=127.0.0.1:1,2=127.0.0.1:2,3=127.0.0.1:3":                        false,
	} {
		if got := startupLog(t, file); strings.Contains(got, "set oncelog.cluster") != warns {
			t.Errorf("%s: the log has %q", file, got)
		}
	}
}

// TestSettings_DecimalNumbers: in every property and variable, 010 is not eight, and 0x10 is not sixteen.
func TestSettings_DecimalNumbers(t *testing.T) {
	numbers := 0
	for _, row := range new(serving).effective() {
		variable := "KAFKA_" + strings.ToUpper(strings.ReplaceAll(row.name, ".", "_"))
		effect := func(value string) any {
			s, err := configured(t, "log.dir=/a", []string{variable + "=" + value})
			if err != nil {
				return nil
			}
			return s.options
		}
		for _, n := range []int{8, 1 << 15, 1 << 25} {
			want := effect(fmt.Sprint(n))
			if want == nil || reflect.DeepEqual(want, effect(fmt.Sprint(n+1))) { // it is no number, or this one is out of range
				continue
			}
			if numbers++; reflect.DeepEqual(effect(fmt.Sprintf("%#o", n)), want) || reflect.DeepEqual(effect(fmt.Sprintf("%#x", n)), want) {
				t.Errorf("%s takes %#o or %#[2]x for %[2]d", row.name, n)
			}
		}
	}
	if numbers < 60 {
		t.Errorf("only %d numbers were checked", numbers)
	}
}
