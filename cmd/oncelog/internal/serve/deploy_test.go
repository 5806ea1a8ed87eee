package serve

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDeploy_Commands: the container image and the unit of systemd start the command with flags that
// it has, and that do not override the listeners of the user.
func TestDeploy_Commands(t *testing.T) {
	for file, command := range map[string]*regexp.Regexp{
		"../../deploy/Dockerfile":      regexp.MustCompile(`(?m)^ENTRYPOINT (.+)$`),
		"../../deploy/oncelog.service": regexp.MustCompile(`(?m)^ExecStart=(.+)$`),
	} {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found := command.FindSubmatch(content)
		if found == nil {
			t.Errorf("%s starts nothing", file)
			continue
		}
		args := strings.Fields(string(found[1]))
		if strings.HasPrefix(args[0], "[") {
			if err := json.Unmarshal(found[1], &args); err != nil {
				t.Errorf("%s: %v", file, err)
				continue
			}
		}
		want := "localhost:9092"
		if strings.HasSuffix(file, "Dockerfile") { // The flag -p decides who reaches a container.
			want = ":9092"
		}
		s, err := configured(t, "", nil, args[2:]...)
		if err != nil || s.admin == "" || len(s.options.Listeners) != 1 || s.options.Listeners[0].Address != want {
			t.Errorf("%s: %+v, %v", file, s, err)
		}
		s, err = configured(t, "", []string{"KAFKA_LISTENERS=SASL_PLAINTEXT://:1,PLAINTEXT://localhost:2"}, args[2:]...)
		if err != nil || summary(s) != ":1 SASL; localhost:2" {
			t.Errorf("%s with listeners in the environment: %+v, %v", file, s, err)
		}
	}
}

// TestDeploy_OnlyThisMachine: the supplied files and the guide open no port without a password to the network.
func TestDeploy_OnlyThisMachine(t *testing.T) {
	published := regexp.MustCompile(`(?m)(?:^ListenStream=| -p |^ +- )([\d.:]+)\s`)
	for _, file := range []string{"oncelog.socket", "Dockerfile", "compose.yaml", "compose-cluster.yaml", "../../../docs/how-to/deploy.md"} {
		content, err := os.ReadFile("../../deploy/" + file)
		mustSucceed(t, err)
		withoutPassword, _, _ := strings.Cut(string(content), "\n## Set a password")
		ports := published.FindAllStringSubmatch(withoutPassword, -1)
		if len(ports) == 0 {
			t.Errorf("%s has no port", file)
		}
		usesDocker := strings.Contains(withoutPassword, "docker ")
		if usesDocker && !strings.Contains(withoutPassword, "Docker 28 or later") {
			t.Errorf("%s allows versions of Docker that open such ports to the local network", file)
		}
		for _, port := range ports {
			if !strings.HasPrefix(port[1], "127.0.0.1:") {
				t.Errorf("%s opens %s", file, port[1])
			}
		}
	}
}

// TestDeploy_Unit has systemd check its files, where it is installed.
func TestDeploy_Unit(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("systemd is not installed")
	}
	out, _ := exec.Command(analyze, "verify", "../../deploy/oncelog.service", "../../deploy/oncelog.socket").CombinedOutput()
	for line := range strings.Lines(string(out)) {
		if strings.Contains(line, "oncelog") && !strings.Contains(line, "is not executable") { // it is not installed here
			t.Error(line)
		}
	}
}

// TestDeploy_NewestPatchOfGo: releases and the image are built with the newest patch of the module's version of Go.
// The go line of the module names the first one, which lacks all security fixes.
func TestDeploy_NewestPatchOfGo(t *testing.T) {
	read := func(name string) string {
		content, err := os.ReadFile("../../../../" + name)
		mustSucceed(t, err)
		return string(content)
	}
	series := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read("go.mod"))[1]
	for name, lines := range map[string][]string{
		".github/workflows/release.yaml": {"go-version: " + series + ".x", "check-latest: true", "GOTOOLCHAIN=auto make release"},
		"cmd/oncelog/deploy/Dockerfile":  {"FROM golang:" + series + " AS"},
	} {
		for _, line := range lines {
			if !strings.Contains(read(name), line) {
				t.Errorf("%s lacks %q", name, line)
			}
		}
	}
}

// TestDeploy_AdvisedDirectories: a new volume gets the content and the owner of the image's directory at its path. So
// the broker can use a directory that a warning advises only if the image has it.
func TestDeploy_AdvisedDirectories(t *testing.T) {
	content, err := os.ReadFile("../../deploy/Dockerfile")
	mustSucceed(t, err)
	for _, dir := range kafkaVolumes {
		if !strings.Contains(string(content), "--chown=65532:65532 /empty "+dir+"\n") {
			t.Errorf("the image lacks %s", dir)
		}
	}
}

// TestDeploy_ClosedDirectories: only their owner can open the data directories of the unit and of the image.
func TestDeploy_ClosedDirectories(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/oncelog.service")
	mustSucceed(t, err)
	if !strings.Contains(string(unit), "\nStateDirectoryMode=0700\n") {
		t.Error("the unit leaves its data directory open")
	}
	image, err := os.ReadFile("../../deploy/Dockerfile")
	mustSucceed(t, err)
	closed := strings.Fields(regexp.MustCompile(`mkdir -p -m 700 .*`).FindString(string(image)))
	for _, dir := range append(slices.Collect(maps.Values(kafkaVolumes)), "/data") {
		if !slices.Contains(closed, dir[1:]) {
			t.Errorf("the image leaves %s open", dir)
		}
	}
}
