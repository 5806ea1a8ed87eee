package object

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log/bucket"
)

// sample returns a segment with the offsets 100 to 105 in three blocks, and its batches.
func sample(t testing.TB, value string) (Source, []byte) {
	var all []byte
	for i := range int64(6) {
		var w batch.Builder
		o := batch.Plain
		o.BaseOffset = 100 + i
		w.Reset(nil, o)
		w.Add(1000+i%4, nil, []byte(value))
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b...)
	}
	return Source{Name: "s", Base: 100, Next: 106, Batches: bytes.NewReader(all), Size: int64(len(all)), BlockBytes: len(all) / 3,
		Aborted: []index.AbortedTxn{{ProducerID: 7, First: 90, Last: 102, LastStable: 101}, {ProducerID: 8, First: 101, Last: 200, LastStable: 201}}}, all
}

func written(t testing.TB, value string) (*membucket.Bucket, Info) {
	b := membucket.New()
	s, _ := sample(t, value)
	info, err := Write(context.Background(), b, s)
	if err != nil {
		t.Fatal(err)
	}
	return b, info
}

func TestWrite_ReadsBack(t *testing.T) {
	b, info := written(t, "v")
	s, batches := sample(t, "v")
	stored, _ := b.Content("s.log")
	if err := Verify(t.Context(), b, info, true); err != nil || !bytes.Equal(stored, batches) {
		t.Errorf("the batches differ: %v", err)
	}
	x, err := ReadIndex(t.Context(), b, info)
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := x.Aborted.Overlapping(nil, 100, 106); !slices.Equal(got, s.Aborted) || info.MaxTimestamp != 1003 {
		t.Errorf("the aborted transactions are %v, and the greatest timestamp is %d", got, info.MaxTimestamp)
	}
	if err := Delete(t.Context(), b, "s"); err != nil || len(b.Names()) > 0 {
		t.Errorf("%q are left: %v", b.Names(), err)
	}
}

// TestIndex_Format pins the stored format. The expected bytes follow the description of Index.
func TestIndex_Format(t *testing.T) {
	x := &Index{Info: Info{Base: 5}, Blocks: []Block{{End: 70, Base: 5, Next: 6, MaxTimestamp: -1, CRC: 0xaabbccdd}}, Aborted: index.NewTxn(5)}
	if err := x.Aborted.Append(index.AbortedTxn{ProducerID: 1, First: 2, Last: 7, LastStable: 8}); err != nil {
		t.Fatal(err)
	}
	want := "4f4c5449 00000001 0000000000000005 00000001 00000001" + "00000046 aabbccdd 0000000000000006 ffffffffffffffff" +
		"0000 0000000000000001 0000000000000002 0000000000000007 0000000000000008"
	if got := hex.EncodeToString(x.encode()); got != strings.ReplaceAll(want, " ", "") {
		t.Errorf("got %s", got)
	}
}

// TestVerify_EveryChange changes each byte of both objects, including those that no checksum of a batch covers.
func TestVerify_EveryChange(t *testing.T) {
	b, info := written(t, "v")
	other, _ := written(t, "w")
	for _, name := range b.Names() {
		check := func(what string) {
			t.Helper()
			err := Verify(t.Context(), b, info, true)
			if c, ok := errors.AsType[*storage.CorruptionError](err); !ok || !errors.Is(err, ErrDamaged) || !strings.HasSuffix(c.File, name) {
				t.Fatalf("%s %s: got %v", name, what, err)
			}
		}
		content, _ := b.Content(name)
		for i := range content {
			content[i] ^= 1
			b.Set(name, content)
			check("with a changed byte")
			content[i] ^= 1
			b.Set(name, content[:i])
			check("cut")
		}
		b.Set(name, append(slices.Clone(content), 0))
		check("extended")
		foreign, _ := other.Content(name)
		b.Set(name, foreign)
		check("of another store")
		b.Remove(name)
		check("missing")
		b.Set(name, content)
	}
	info.IndexSize = 1<<31 - 1
	b.SetFaults(func(r membucket.Request) membucket.Fault {
		if r.Bytes > 0 {
			t.Errorf("a wrong size causes a buffer of %d bytes", r.Bytes)
		}
		return membucket.Fault{}
	})
	if _, err := ReadIndex(t.Context(), b, info); !errors.Is(err, ErrDamaged) {
		t.Errorf("a wrong size: got %v", err)
	}
}

func TestWrite_BucketFaults(t *testing.T) {
	s, _ := sample(t, "v")
	for _, fault := range []membucket.Fault{{Err: membucket.ErrInjected}, {Err: membucket.ErrInjected, Applied: true}, {Flip: true}, {Cut: true}} {
		for n := range 4 { // two puts and two gets
			if fault.Cut && n >= 2 {
				continue
			}
			b, left := membucket.New(), n
			b.SetFaults(func(membucket.Request) membucket.Fault {
				if left--; left == -1 {
					return fault
				}
				return membucket.Fault{}
			})
			if _, err := Write(t.Context(), b, s); err == nil || errors.Is(err, ErrSource) {
				t.Errorf("request %d with %+v: got %v", n, fault, err)
			}
		}
	}
}

func TestWrite_BadSource(t *testing.T) {
	for name, change := range map[string]func(s *Source, b []byte){
		"a changed record":  func(_ *Source, b []byte) { b[len(b)/2-2] ^= 1 },
		"a changed offset":  func(_ *Source, b []byte) { b[len(b)/2+7]++ },
		"an earlier base":   func(s *Source, _ []byte) { s.Base-- },
		"a later end":       func(s *Source, _ []byte) { s.Next++ },
		"half of a batch":   func(s *Source, _ []byte) { s.Size-- },
		"no batches":        func(s *Source, _ []byte) { s.Size, s.Next = 0, s.Base },
		"unordered markers": func(s *Source, _ []byte) { slices.Reverse(s.Aborted) },
	} {
		s, batches := sample(t, "v")
		change(&s, batches)
		b := membucket.New()
		if _, err := Write(t.Context(), b, s); !errors.Is(err, ErrSource) || len(b.Names()) > 0 {
			t.Errorf("%s: got %v, and the objects %q", name, err, b.Names())
		}
	}
}

// backwards is a bucket that reads its content from the end, as a multipart upload may.
type backwards struct{ bucket.Bucket }

func (b backwards) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	data := make([]byte, size)
	for i := size - 1; i >= 0; i-- {
		if _, err := content.ReadAt(data[i:i+1], i); err != nil && err != io.EOF {
			return err
		}
	}
	return b.Bucket.Put(ctx, name, bytes.NewReader(data), size)
}

// TestWrite_SourceChangesAfterCheck: the disk returns other bytes for the upload than for the check.
func TestWrite_SourceChangesAfterCheck(t *testing.T) {
	s, batches := sample(t, "v")
	b := membucket.New()
	b.SetFaults(func(r membucket.Request) membucket.Fault {
		batches[65] = 0xff
		return membucket.Fault{}
	})
	if _, err := Write(t.Context(), b, s); !errors.Is(err, ErrSource) {
		t.Errorf("got %v", err)
	}
	s, batches = sample(t, "v")
	s.Batches = &secondReadDiffers{batches: batches}
	if _, err := Write(t.Context(), backwards{membucket.New()}, s); !errors.Is(err, ErrDamaged) {
		t.Errorf("with reads out of order: got %v", err)
	}
}

type secondReadDiffers struct{ batches []byte }

func (s *secondReadDiffers) ReadAt(b []byte, pos int64) (int, error) {
	defer func() { s.batches[65] = 0xff }()
	return bytes.NewReader(s.batches).ReadAt(b, pos)
}

func FuzzDecodeIndex(f *testing.F) {
	b, info := written(f, "v")
	content, _ := b.Content("s.index")
	f.Add(content)
	f.Fuzz(func(t *testing.T, content []byte) {
		if x, err := decodeIndex(info, content); err == nil && !bytes.Equal(x.encode(), content) {
			t.Errorf("%x is encoded as %x", content, x.encode())
		}
	})
}
