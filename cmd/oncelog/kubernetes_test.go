package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// statefulSet runs the pods of the manifest as processes, by the rules of Kubernetes. Each pod has its own
// ports on the site's loopback address, and a directory as the root of its file system.
type statefulSet struct {
	*site
	resource
	container container
	key       string
}

const namespace = "shop"

func newStatefulSet(t *testing.T) *statefulSet {
	resources := readManifest(t)
	s := &statefulSet{site: newSite(t), resource: resources["StatefulSet/oncelog"]}
	s.container, s.key = s.Spec.Template.Spec.Containers[0], s.want(0, "PRIVATE KEY", "cluster key")
	labels := s.Spec.Template.Metadata.Labels
	for name, r := range resources {
		if !reflect.DeepEqual(r.Spec.Selector, labels) && !reflect.DeepEqual(r.Spec.Selector["matchLabels"], labels) {
			t.Errorf("%s does not select the pods", name)
		}
	}
	names := resources["Service/"+s.Spec.ServiceName].Spec
	if names.ClusterIP != "None" || !names.PublishNotReadyAddresses {
		t.Fatal("pods that are not ready have no names, so the nodes cannot find each other")
	}
	if n := resources["PodDisruptionBudget/oncelog"].Spec.MaxUnavailable; n < 1 || 2*n >= s.Spec.Replicas {
		t.Errorf("the budget permits %d of %d pods to be evicted", n, s.Spec.Replicas)
	}
	return s
}

// address returns the address that stands for a port of a pod. The port is a number or a name.
func (s *statefulSet) address(pod int, port string) string {
	for i, p := range s.container.Ports {
		if port == p.Name || port == strconv.Itoa(p.ContainerPort) {
			return fmt.Sprintf("%s:%d", s.host, 19300+10*pod+i)
		}
	}
	s.Fatalf("the container has no port %q", port)
	return ""
}

func (s *statefulSet) root(pod int) string { return filepath.Join(s.dir, strconv.Itoa(pod)) }

var (
	absolutePath = regexp.MustCompile(`(^|=)/`)
	hostAndPort  = regexp.MustCompile(`[\w.-]*:\d+`)
)

// localize replaces the paths and addresses in an argument or a variable of a pod.
func (s *statefulSet) localize(pod int, text string) string {
	podName := regexp.MustCompile(
		fmt.Sprintf(`^%s-(\d)\.%s(\.%s\.svc)?$`, s.Metadata.Name, s.Spec.ServiceName, namespace))
	text = hostAndPort.ReplaceAllStringFunc(text, func(address string) string {
		host, port, _ := strings.Cut(address, ":")
		if found := podName.FindStringSubmatch(host); found != nil {
			return s.address(int(found[1][0]-'0'), port)
		} else if host != "" {
			s.Fatalf("the name %s does not resolve", host)
		}
		return s.address(pod, port)
	})
	return absolutePath.ReplaceAllString(text, "${1}"+s.root(pod)+"/")
}

// command returns the image's entry point with the arguments and the environment of a pod.
func (s *statefulSet) command(pod int) *exec.Cmd {
	var args, references []string
	entry := regexp.MustCompile(`(?m)^ENTRYPOINT (.+)$`).FindStringSubmatch(readDeployed(s.T, "Dockerfile"))
	if err := json.Unmarshal([]byte(entry[1]), &args); err != nil {
		s.Fatal(err)
	}
	fields := map[string]string{"metadata.name": fmt.Sprint(s.Metadata.Name, "-", pod), "metadata.namespace": namespace,
		"metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(pod)}
	cmd := exec.Command("oncelog")
	for _, v := range s.container.Env {
		value := v.Value + fields[v.ValueFrom.FieldRef.FieldPath]
		references = append(references, "$("+v.Name+")", value)
		cmd.Env = append(cmd.Env, v.Name+"="+s.localize(pod, value))
	}
	for _, arg := range slices.Concat(args[1:], s.container.Args) {
		cmd.Args = append(cmd.Args, s.localize(pod, strings.NewReplacer(references...).Replace(arg)))
	}
	return cmd
}

// mount prepares the file system of a pod. Only the claimed volumes survive from its predecessor.
func (s *statefulSet) mount(pod int) {
	claims := map[string]bool{}
	for _, m := range s.container.VolumeMounts {
		isMounted := func(claim resource) bool { return claim.Metadata.Name == m.Name }
		claims[s.root(pod)+m.MountPath] = slices.ContainsFunc(s.Spec.VolumeClaimTemplates, isMounted)
	}
	err := filepath.WalkDir(s.root(pod), func(path string, entry fs.DirEntry, err error) error {
		if claims[path] {
			return fs.SkipDir
		} else if err == nil && !entry.IsDir() {
			return os.Remove(path)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // the pod is new
		err = nil
	}
	for _, m := range s.container.VolumeMounts {
		dir := s.root(pod) + m.MountPath
		err = errors.Join(err, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
		for _, v := range s.Spec.Template.Spec.Volumes {
			if v.Name == m.Name {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, v.Secret.Items[0].Path), []byte(s.key), 0o440))
			}
		}
	}
	if err != nil {
		s.Fatal(err)
	}
}

// start starts a pod, and waits for its startup probe. Its liveness probe must then succeed.
func (s *statefulSet) start(pod int) {
	s.mount(pod)
	stdout, err := os.Create(s.root(pod) + ".out")
	if err != nil {
		s.Fatal(err)
	}
	defer stdout.Close()
	cmd := s.command(pod)
	cmd.Stdout, cmd.Stderr = stdout, s.Output()
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.running[pod] = cmd
	s.await("the startup probe", func() bool { return s.succeeds(s.url(pod, s.container.StartupProbe)) })
	if !s.succeeds(s.url(pod, s.container.LivenessProbe)) {
		s.Fatalf("pod %d fails its liveness probe", pod)
	}
}

func (s *statefulSet) url(pod int, p probe) string {
	return "http://" + s.address(pod, p.HTTPGet.Port) + p.HTTPGet.Path
}

// succeeds reports whether a probe or a hook succeeds.
func (s *statefulSet) succeeds(url string) bool {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * time.Minute}
	resp, err := client.Get(url)
	return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
}

func (s *statefulSet) await(what string, holds func() bool) {
	s.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("the wait for %s does not end", what)
		}
	}
}

func (s *statefulSet) awaitReady(pod int) {
	s.Helper()
	url := s.url(pod, s.container.ReadinessProbe)
	s.await(fmt.Sprint("the readiness of pod ", pod), func() bool { return s.succeeds(url) })
}

// awaitOutput waits until the standard output of a pod matches.
func (s *statefulSet) awaitOutput(pod int, pattern string) (output string) {
	s.Helper()
	s.await(pattern, func() bool {
		content, err := os.ReadFile(s.root(pod) + ".out")
		output = string(content)
		return err == nil && regexp.MustCompile(pattern).MatchString(output)
	})
	return output
}

// reconcile creates the missing pods by the pod management policy, and waits until all are ready.
func (s *statefulSet) reconcile() {
	for pod := range s.Spec.Replicas {
		if s.running[pod] == nil {
			s.start(pod)
		}
		if s.Spec.PodManagementPolicy != "Parallel" {
			s.awaitReady(pod)
		}
	}
	for pod := range s.Spec.Replicas {
		s.awaitReady(pod)
	}
}

// beginDelete calls the preStop hook of a pod, and returns a channel with its result.
func (s *statefulSet) beginDelete(pod int) <-chan bool {
	url, hook := s.url(pod, s.container.Lifecycle.PreStop), make(chan bool, 1)
	go func() { hook <- s.succeeds(url) }()
	return hook
}

// finishDelete waits for the hook, and stops the pod.
func (s *statefulSet) finishDelete(pod int, hook <-chan bool) {
	if !<-hook {
		s.Fatalf("the preStop hook of pod %d fails", pod)
	}
	if status := s.stop(pod, syscall.SIGTERM); status != 0 {
		s.Errorf("pod %d stops with the status %d", pod, status)
	}
}

// commit stores a record through a pod, which needs a majority.
func (s *statefulSet) commit(pod int, value string) {
	cmd := exec.Command("oncelog", "produce", "--topic", "orders", "--server", s.address(pod, "kafka"))
	cmd.Stdin = strings.NewReader(value + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("produce %s: %v: %s", value, err, out)
	}
}

// TestKubernetes_Life founds a cluster behind the probes of the manifest, updates it, and recreates all pods.
func TestKubernetes_Life(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	s := newStatefulSet(t)
	s.start(0) // the other pods are scheduled later
	output := s.awaitOutput(0, `serves no clients yet: node 0 waits for .*\n`)
	if strings.Contains(output, "ready") || s.succeeds(s.url(0, s.container.ReadinessProbe)) {
		t.Errorf("a node is ready before the founding, and prints %q", output)
	}
	s.reconcile()
	s.awaitOutput(0, `\noncelog serves .* ready in `)
	s.want(0, "created", "topic create orders --server "+s.address(0, "kafka"))

	// The update begins at the last pod, although the first one is down.
	s.stop(0, syscall.SIGKILL)
	s.await("pod 2 to miss pod 0", func() bool {
		var out strings.Builder
		run([]string{"cluster", "status", "--server", s.address(2, "kafka")}, &out, &out)
		return strings.Contains(out.String(), "no more nodes may fail")
	})
	hook := s.beginDelete(2)
	s.commit(1, "held")
	if len(hook) > 0 {
		t.Fatal("pod 2 may stop while pod 0 is down")
	}
	s.start(0)
	for pod := s.Spec.Replicas - 1; pod >= 0; pod-- {
		if pod < s.Spec.Replicas-1 {
			hook = s.beginDelete(pod)
		}
		s.finishDelete(pod, hook)
		s.commit((pod+1)%s.Spec.Replicas, fmt.Sprint("without-", pod))
		s.start(pod)
		s.awaitReady(pod)
	}

	for pod := range s.Spec.Replicas {
		s.stop(pod, syscall.SIGKILL)
	}
	s.reconcile()
	s.want(0, `(?s)held.*without-2.*without-1.*without-0`, "consume --topic orders --server "+s.address(1, "kafka"))
}
