package s3test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/test/port"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// Seaweed is a running SeaweedFS.
type Seaweed struct {
	Endpoint string // of its S3 API

	filer   string // the URL of its file API, which needs no keys
	process *serveproc.Process
}

// ReaderKey is an access key that may only read and list. Its secret is SecretKey.
const ReaderKey = "oncelog-test-reader"

const identities = `{"identities": [
	{"name": "writer", "credentials": [{"accessKey": %[1]q, "secretKey": %[3]q}], "actions": ["Read", "Write", "List"]},
	{"name": "reader", "credentials": [{"accessKey": %[2]q, "secretKey": %[3]q}], "actions": ["Read", "List"]}]}`

const startMax = 2 * time.Minute

// StartSeaweed runs the program that the variable WEED names, with its data and its log in dir.
func StartSeaweed(dir string) (*Seaweed, error) {
	program := os.Getenv("WEED")
	if program == "" {
		return nil, errors.New("set WEED to the output of 'scripts/tools.sh --path weed', or run make tier")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	keys := fmt.Appendf(nil, identities, AccessKey, ReaderKey, SecretKey)
	if err := os.WriteFile(filepath.Join(dir, "keys.json"), keys, 0o600); err != nil {
		return nil, err
	}
	addresses, err := FreeAddresses(8)
	if err != nil {
		return nil, err
	}
	args := []string{"-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=4096", "-volume.max=1000", "-volume.minFreeSpace=64MiB", "-filer.localSocket=filer.sock",
		"-s3", "-s3.config=keys.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock"}
	for i, service := range []string{"s3", "filer", "master", "volume"} {
		args = append(args, "-"+service+".port="+portOf(addresses[2*i]), "-"+service+".port.grpc="+portOf(addresses[2*i+1]))
	}
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "AWS_EC2_METADATA_DISABLED=true"}
	log := filepath.Join(dir, "weed.log")
	process, err := serveproc.Start(cmd, log)
	if err != nil {
		return nil, err
	}
	s := &Seaweed{"http://" + addresses[0], "http://" + addresses[2], process}
	if err := s.await(); err != nil {
		return nil, errors.Join(fmt.Errorf("start SeaweedFS, whose log is %s: %w", log, err), s.Close())
	}
	return s, nil
}

// await returns when the server stores data and its S3 API responds.
func (s *Seaweed) await() error {
	for deadline := time.Now().Add(startMax); ; {
		err := call(http.MethodGet, s.Endpoint+"/status", "")
		if err == nil {
			err = call(http.MethodPut, s.filer+"/started", "yes")
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
		select {
		case <-s.process.Ended():
			return errors.New("the process has ended")
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// CreateBucket creates an empty bucket.
func (s *Seaweed) CreateBucket(name string) error {
	return call(http.MethodPost, s.filer+"/buckets/"+name+"/", "")
}

// Close kills the server.
func (s *Seaweed) Close() error {
	s.process.Kill()
	return nil
}

func call(method, url, body string) error {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Timeout: 30 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return err
}

// FreeAddresses reserves n loopback addresses.
func FreeAddresses(n int) (addresses []string, err error) {
	reserved, err := port.Reserve(n)
	for _, address := range reserved {
		addresses = append(addresses, address.String())
	}
	return addresses, err
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
