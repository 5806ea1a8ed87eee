package clitest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	encoding "encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Built returns a batch with these values at an offset. change modifies it before its checksum
// is computed.
func Built(t testing.TB, base int64, change func(b []byte) []byte, values ...string) []byte {
	t.Helper()
	o := batch.Plain
	o.BaseOffset = base
	var w batch.Builder
	w.Reset(nil, o)
	for _, v := range values {
		w.Add(1_700_000_000_000, nil, []byte(v))
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if change != nil {
		b = change(b)
		const sizePos, checksumPos, behindSize = 8, 17, 12
		binary.BigEndian.PutUint32(b[sizePos:], uint32(len(b)-behindSize))
		binary.BigEndian.PutUint32(b[checksumPos:], batch.CRC(b))
	}
	return b
}

// LogDirectoryOf creates a log directory with the partition t-0, which has these batches.
func LogDirectoryOf(t testing.TB, batches ...[]byte) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "t-0"), 0o755); err != nil {
		t.Fatal(err)
	}
	var all []byte
	for _, b := range batches {
		all = append(all, b...)
	}
	if err := os.WriteFile(filepath.Join(dir, "t-0", "00000000000000000000.log"), all, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Refusing returns errors for the paths in the map.
type Refusing struct {
	vfs.FS
	Files, List map[string]error
}

// Open opens a file of the wrapped file system.
func (r Refusing) Open(name string) (vfs.File, error) {
	if err := r.Files[name]; err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return r.FS.Open(name)
}

// ReadDir lists a directory of the wrapped file system.
func (r Refusing) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := r.List[name]; err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return r.FS.ReadDir(name)
}

// Full is a writer that fails after n bytes.
type Full struct{ N int }

// Write counts the bytes and drops them.
func (f *Full) Write(b []byte) (int, error) {
	if f.N -= len(b); f.N < 0 {
		return 0, errors.New("no space left")
	}
	return len(b), nil
}

// PEMFile returns a private key and its certificate.
func PEMFile(t *testing.T, serial int64) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return append(encoding.EncodeToMemory(&encoding.Block{Type: "PRIVATE KEY", Bytes: private}), encoding.EncodeToMemory(&encoding.Block{Type: "CERTIFICATE", Bytes: cert})...)
}

// KilledStore returns a directory after kill -9 with appends that are only in the journal and
// the write buffer: 20 of topic fsync, 10 of topic os, each a batch.
func KilledStore(t testing.TB) *vfs.Mem {
	t.Helper()
	mem := vfs.NewMem()
	s, err := oncelog.Open("data", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]oncelog.TopicConfig{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}} {
		if err := s.CreateTopic(t.Context(), name, c); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 20 {
		mustWrite(t, s, "fsync", i)
		if i < 10 {
			mustWrite(t, s, "os", i)
		}
	}
	killed := mem.KillClone()
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	return killed
}

func mustWrite(t testing.TB, s *oncelog.Store, topic string, i int) {
	t.Helper()
	b := batch.Batch(Built(t, 0, nil, strings.Repeat("v", 1+i)))
	if _, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: topic}, b, oncelog.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
}

// Flip changes a byte of a file.
func Flip(t testing.TB, mem *vfs.Mem, path string, pos int64) {
	t.Helper()
	f, err := mem.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, pos); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x40
	if _, err := f.WriteAt(b, pos); err != nil {
		t.Fatal(err)
	}
	f.Close()
}
