package serve

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cluster"
)

// TestNodeLines: node 2 goes and comes; node 3 has not started yet, which the node reports itself.
func TestNodeLines(t *testing.T) {
	var out strings.Builder
	logger, lines := new(logging).logger(&out), nodeLines{}
	for _, alive := range []bool{true, false, false, true, true} {
		lines.log(logger, []cluster.MemberStatus{{Node: 2, Alive: alive, LastContact: time.Now()}, {Node: 3}})
	}
	if !regexp.MustCompile(`^.*WARN.*does not answer" node=2.*\n.*answers again" node=2.*\n$`).MatchString(out.String()) {
		t.Error(out.String())
	}
}

func TestConfigure_PlainErrors(t *testing.T) {
	_, err := configured(t, "", nil, "--memory", "--topic", "a:retention.ms=x")
	if err == nil || !strings.Contains(err.Error(), `topic "a": invalid topic configuration`) {
		t.Error(err)
	}
}

func TestConfigure_RootLevel(t *testing.T) {
	for variables, want := range map[string]slog.Level{
		"KAFKA_LOG4J_ROOT_LOGLEVEL=WARN":                         slog.LevelWarn,
		"KAFKA_LOG4J_ROOT_LOGLEVEL=trace":                        slog.LevelDebug,
		"KAFKA_LOG4J_ROOT_LOGLEVEL=WARN ONCELOG_LOG_LEVEL=error": slog.LevelError,
	} {
		s, err := configured(t, "log.dir=/a", strings.Fields(variables))
		mustSucceed(t, err)
		if got := s.log.level.Level(); got != want {
			t.Errorf("%s: level %v, want %v", variables, got, want)
		}
	}
}
