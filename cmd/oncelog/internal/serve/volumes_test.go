package serve

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/volume"
)

// containerWith returns the root directory of a container with volumes, each given as "SOURCE POINT". ID stands for a random id.
func containerWith(volumes ...string) fs.FS {
	mounts := "1 0 0:9 / / rw - overlay overlay rw\n"
	for _, v := range volumes {
		mounts += fmt.Sprintf("2 1 8:1 %s rw master:1 - ext4 /dev/sda1 rw\n", strings.ReplaceAll(v, "ID", strings.Repeat("5e", 32)))
	}
	return fstest.MapFS{"proc/self/mountinfo": {Data: []byte(mounts)}}
}

const anonymousVolume = "/var/lib/docker/volumes/ID/_data"

func TestVolumes_Temporary(t *testing.T) {
	for source, want := range map[string]bool{
		anonymousVolume:     true,
		"/volumes/ID/_data": true, // Docker has a disk of its own.
		"/users/ann/.local/share/containers/storage/volumes/ID/_data":            true,
		"/var/lib/nerdctl/1935db59/volumes/default/ID/_data":                     true,
		"/var/lib/containerd/io.containerd.grpc.v1.cri/containers/ID/volumes/ID": true,
		"/containers/storage/overlay-containers/ID/userdata/mounts/ID":           true,
		"/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data":           true,
		"/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data/sub":       true,
		"/var/lib/kubelet/pods/1/volumes/kubernetes.io~csi/pvc-1/mount":          false,
		"/var/lib/docker/volumes/oncelog/_data":                                  false,
		"/var/lib/docker/volumes/backup-ID/_data":                                false,
		anonymousVolume + "/local-path-provisioner/pvc-1":                        false,
		"/srv/ID": false,
		"/":       false,
	} {
		s := &serving{dir: "/data"}
		s.checkVolumes(containerWith(source + " /data"))
		if (s.volatile != "") != want || (len(s.warnings) == 1) != want {
			t.Errorf("%s: the data is on %q, with the warnings %q", source, s.volatile, s.warnings)
		}
	}
}

func TestVolumes_Warnings(t *testing.T) {
	const lost, unused = "lost with the container", "is not used"
	link := filepath.Join(t.TempDir(), "link")
	target := volume.Resolved(t.TempDir())
	mustSucceed(t, os.Symlink(target, link))
	for _, c := range []struct {
		dir     string // "": the default, which is /data
		volumes []string
		want    []string
	}{
		{"", []string{"/v /data"}, nil},
		{"", []string{anonymousVolume + " /data", "/v /data"}, nil},
		{"/data/logs", []string{anonymousVolume + " /data"}, []string{lost}},
		{"/data/logs", []string{"/v /data/logs", anonymousVolume + " /data"}, nil},
		{"/database", []string{anonymousVolume + " /data"}, nil},
		{"/my data", []string{anonymousVolume + ` /my\040data`}, []string{lost}},
		{link + "/new", []string{anonymousVolume + " " + target}, []string{lost}},
		{"", []string{"/v /var/lib/kafka/data"}, []string{unused}},
		{"", []string{"/v /data", "/w /var/lib/kafka"}, []string{unused}},
		{"", []string{anonymousVolume + " /data", "/v /bitnami/kafka"}, []string{lost, "KAFKA_LOG_DIRS=/bitnami/kafka/data"}},
		{"", []string{"/v /data", anonymousVolume + " /var/lib/kafka/data"}, nil},
		{"/tmp/kraft-combined-logs", []string{"/v /var/lib/kafka/data"}, []string{unused}},
		{"/var/lib/kafka/data", []string{anonymousVolume + " /data", "/v /var/lib/kafka/data"}, nil},
		{"/srv/new", []string{"/v /srv", "/w /var/lib/kafka/data"}, nil},
	} {
		s := &serving{dir: c.dir}
		if c.dir == "" {
			s.dir, s.isDefaultDir = "/data", true
		}
		s.checkVolumes(containerWith(c.volumes...))
		matches := len(s.warnings) == len(c.want)
		for i := 0; matches && i < len(c.want); i++ {
			matches = strings.Contains(s.warnings[i], c.want[i])
		}
		if !matches {
			t.Errorf("%s with %q: got the warnings %q, want %q", s.dir, c.volumes, s.warnings, c.want)
		}
	}
}

func TestVolumes_TemporaryBucket(t *testing.T) {
	s := &serving{dir: "/data"}
	s.tier.URL = "file:///history/shop"
	s.checkVolumes(containerWith("/v /data", anonymousVolume+" /history"))
	if len(s.warnings) != 1 || !strings.Contains(s.warnings[0], "the bucket /history/shop is lost") {
		t.Errorf("got the warnings %q", s.warnings)
	}
}

func TestVolumes_NoPromiseOnTemporary(t *testing.T) {
	s := &serving{dir: "/data"}
	s.options.Listen, s.options.Store.FS = "127.0.0.1:0", oncelog.NewMemFS()
	s.checkVolumes(containerWith(anonymousVolume + " /data"))
	ctx, cancel := context.WithCancel(t.Context())
	stdout, stderr := &cancelingWriter{cancel: cancel}, &bytes.Buffer{}
	mustSucceed(t, s.run(ctx, stdout, stderr))
	if strings.Contains(stdout.String(), "power loss") || !strings.Contains(stderr.String(), "lost with the container") {
		t.Errorf("%s%s", stdout, stderr)
	}
}
