package main

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"io"
	"io/fs"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

// bundleProperties has a secret, marked with "sesame", in every place that can hold one.
const bundleProperties = `num.partitions=7
ssl.keystore.location=DIR/store.pem
ssl.keystore.password=sesame-store
ssl.key.password=${env:PLANTED}
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
oncelog.user.sesame-name=sesame-user
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  user_bob="sesame-jaas";
super.users=User:sesame-admin
vendor.token=sesame-unknown
sesame.piece
broker.rack=a\
vendor.secret=sesame-joined
`

// TestBundle_NoSecretsOrRecords searches the archive of a real node, including its compressed profiles.
func TestBundle_NoSecretsOrRecords(t *testing.T) {
	s := newSite(t)
	store, key := string(clitest.PEMFile(t, 1)), s.want(0, "PRIVATE KEY", "cluster key")
	s.write("store.pem", store)
	s.write("key.pem", key)
	s.write("password", "sesame-scram")
	s.write("server.properties", strings.ReplaceAll(bundleProperties, "DIR", s.dir))
	t.Setenv("PLANTED", "sesame-placeholder")
	t.Setenv("KAFKA_SSL_TRUSTSTORE_PASSWORD", "sesame-variable")
	t.Setenv("KAFKA_SSL_TRUSTSTORE_CERTIFICATES", store)
	s.serve(7, " --config DIR/server.properties --listen SASL_SSL://HOST:19098"+
		" --cluster 7=HOST:19197 --cluster-key DIR/key.pem")
	const server = " --server HOST:19097"
	s.want(0, "leader", "cluster status --wait --timeout 2m"+server)
	s.want(0, "created", "topic create orders --config retention.ms=123456789"+server)
	s.want(0, "password set", "user set carol --password-file DIR/password"+server)
	produce := exec.Command("oncelog", s.expand("produce --topic orders -K : -H sesame-h=sesame-header"+server)...)
	produce.Stdin = strings.NewReader("sesame-key:sesame-value\n")
	noError(t, produce.Run())
	s.want(0, "sesame-value", "consume --topic orders"+server)

	s.want(0, "cpu.pprof", "debug bundle DIR/bundle.zip --admin HOST:19647 --duration 1s")

	files := unpackBundle(t, filepath.Join(s.dir, "bundle.zip"))
	secrets := []string{"sesame", hex.EncodeToString([]byte("sesame")), "PRIVATE KEY",
		base64.StdEncoding.EncodeToString([]byte("sesame")), strings.Split(store, "\n")[2], strings.Split(key, "\n")[2]}
	for name, content := range files {
		for _, secret := range secrets {
			if at := strings.Index(content, secret); at >= 0 {
				t.Errorf("%s contains %.60q", name, content[at:])
			}
		}
	}
	for name, pattern := range map[string]string{
		"summary.txt": `cpu.pprof: \d+ bytes`, "version.txt": `^oncelog `, "health.txt": `\w`,
		"configuration.txt": `(?s)\nnum.partitions=7\n.*\noncelog.cluster=7=.*\nssl.keystore.password=\[hidden\]\n`,
		"topics.json":       `(?s)"orders".*123456789`, "cluster.json": `"Node": 7`, "status.html": `orders`,
		"metrics.txt": `\noncelog_connections `, "goroutines.txt": `serve\.\(\*serving\)\.run\(\.\.\.\)\n`,
		"heap.pprof": `inuse_space`, "cpu.pprof": `nanoseconds`,
		"block.pprof": `contentions`, "mutex.pprof": `contentions`,
	} {
		if !regexp.MustCompile(pattern).MatchString(files[name]) {
			t.Errorf("%s lacks %s:\n%.2000s", name, pattern, files[name])
		}
	}
}

// unpackBundle returns the files of an archive by their base names, with profiles decompressed.
func unpackBundle(t *testing.T, name string) map[string]string {
	archive, err := zip.OpenReader(name)
	noError(t, err)
	defer archive.Close()
	files := map[string]string{}
	for _, f := range archive.File {
		content, err := fs.ReadFile(archive, f.Name)
		noError(t, err)
		if path.Ext(f.Name) == ".pprof" {
			profile, err := gzip.NewReader(bytes.NewReader(content))
			noError(t, err)
			content, err = io.ReadAll(profile)
			noError(t, err)
		}
		files[path.Base(f.Name)] = string(content)
	}
	return files
}
