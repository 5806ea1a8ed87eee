//go:build differential

package differential

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/test/port"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// addresses are those of a broker's listeners, without and with passwords.
type addresses struct{ open, guarded int }

func (a addresses) Dial(guarded bool) (net.Conn, error) {
	port := a.open
	if guarded {
		port = a.guarded
	}
	return net.DialTimeout("tcp", fmt.Sprint("127.0.0.1:", port), time.Minute)
}

func (a addresses) listeners() string {
	return fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,SASL_PLAINTEXT://127.0.0.1:%d", a.open, a.guarded)
}

// properties is the configuration of both brokers. The profile replay.Guarded corresponds to it.
func (a addresses) properties() []string {
	const jaas = "listener.name.sasl_plaintext.%s.sasl.jaas.config=org.apache.kafka.common.security.%s required%s;"
	return []string{
		"advertised.listeners=" + a.listeners(),
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		fmt.Sprintf(jaas, "plain", "plain.PlainLoginModule", ` user_alice="secret" user_bob="secret"`),
		fmt.Sprintf(jaas, "scram-sha-256", "scram.ScramLoginModule", ""),
		fmt.Sprintf(jaas, "scram-sha-512", "scram.ScramLoginModule", ""),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
		"auto.create.topics.enable=true",
		"log.retention.ms=-1",
		"transaction.max.timeout.ms=900000",
		"group.consumer.session.timeout.ms=600000",
	}
}

// kafka is a process of Apache Kafka.
type kafka struct {
	addresses
	controller int
	dir        string
}

const kafkaScript = "../interop/kafka/broker.sh"

func (k *kafka) script(command string, args ...string) error {
	if out, err := exec.Command(kafkaScript, append([]string{command, k.dir}, args...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s Kafka: %w\n%s", command, err, out)
	}
	return nil
}

// start starts Kafka without the work that it does in the background, and without its pauses.
func (k *kafka) start() error {
	return k.script("start", slices.Concat([]string{strconv.Itoa(k.open), strconv.Itoa(k.controller)}, k.properties(), []string{
		fmt.Sprintf("listeners=%s,CONTROLLER://127.0.0.1:%d", k.listeners(), k.controller),
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"log.cleaner.enable=false", "connection.failed.authentication.delay.ms=0",
		"controller.quorum.append.linger.ms=0", "group.coordinator.append.linger.ms=0", "broker.session.timeout.ms=20000",
		"group.consumer.max.session.timeout.ms=600000", "max.incremental.fetch.session.cache.slots=100000",
		"share.coordinator.state.topic.num.partitions=1", "share.coordinator.append.linger.ms=0",
		"group.share.assignment.interval.ms=0", "group.share.assignor.offload.enable=false",
		"group.consumer.assignment.interval.ms=0", "group.consumer.assignor.offload.enable=false",
	})...)
}

func (k *kafka) Restart(how string) error {
	command := "stop"
	if how == "kill" {
		command = how
	}
	if err := k.script(command); err != nil {
		return err
	}
	return k.start()
}

// serve is a process of oncelog serve.
type serve struct {
	addresses
	binary, dir string
	bug         string             // the seeded bug that it has
	more        []string           // properties
	process     *serveproc.Process // nil while it does not run
}

func (s *serve) logFile() string { return filepath.Join(s.dir, "serve.log") }

// start returns when the broker is ready.
func (s *serve) start() error {
	config := filepath.Join(s.dir, "server.properties")
	lines := slices.Concat(s.properties(), s.more, []string{"listeners=" + s.listeners(), "log.dirs=" + filepath.Join(s.dir, "data")})
	if err := os.WriteFile(config, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		return err
	}
	cmd := serveproc.Command(s.binary, "--config", config)
	cmd.Env = []string{"ONCELOG_PLANT=" + s.bug}          // without the KAFKA_… of the caller, which are properties
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches the test, which stops it
	p, err := serveproc.Start(cmd, s.logFile())
	if err != nil {
		return err
	}
	if _, err := p.Ready(); err != nil {
		return err
	}
	s.process = p
	return nil
}

// stop ends the process. It returns an error if the process had ended, or does not end cleanly.
func (s *serve) stop(signal syscall.Signal) error {
	p := s.process
	if s.process = nil; p == nil {
		return nil
	}
	return p.Stop(signal)
}

func (s *serve) Restart(how string) error {
	signal := syscall.SIGTERM
	if how == "kill" {
		signal = syscall.SIGKILL
	}
	if err := s.stop(signal); err != nil {
		return err
	}
	return s.start()
}

// log returns the end of what the process has logged.
func (s *serve) log() string {
	b, err := os.ReadFile(s.logFile())
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-6000):])
}

// ports returns n ports of 127.0.0.1: from first on, or if that is 0 free ones.
func ports(first, n int) (all []int, err error) {
	for i := range n {
		if first > 0 {
			all = append(all, first+i)
			continue
		}
		reserved, err := port.Reserve(1)
		if err != nil {
			return nil, err
		}
		all = append(all, int(reserved[0].Port()))
	}
	return all, nil
}
