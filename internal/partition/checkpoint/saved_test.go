package checkpoint

import (
	"encoding/binary"
	"errors"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

// savedAs has the forms in which editors save a file, and whether Kafka accepts that of each kind of
// file: properties, partition.metadata, entries.
var savedAs = []struct {
	name  string
	save  func(string) string
	kafka [3]bool
}{
	{"as Kafka writes it", func(s string) string { return s }, [3]bool{true, true, true}},
	{"CRLF", func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }, [3]bool{true, true, true}},
	{"CR", func(s string) string { return strings.ReplaceAll(s, "\n", "\r") }, [3]bool{true, true, true}},
	{"no end of the last line", func(s string) string { return strings.TrimRight(s, "\n") }, [3]bool{true, true, true}},
	{"byte order mark", func(s string) string { return "\ufeff" + s }, [3]bool{}},
	{"byte order mark and CRLF", func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") }, [3]bool{}},
	{"UTF-16 little endian", func(s string) string { return inUTF16(s, binary.LittleEndian) }, [3]bool{}},
	{"UTF-16 big endian", func(s string) string { return inUTF16(s, binary.BigEndian) }, [3]bool{}},
	{"spaces at the ends of lines", func(s string) string { return strings.ReplaceAll(s, "\n", "  \n") }, [3]bool{}},
	{"empty lines at the end", func(s string) string { return strings.TrimRight(s, "\n") + "\n\n \n" }, [3]bool{true, true, false}},
}

func inUTF16(s string, order binary.AppendByteOrder) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + s)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// TestRead_SavedByEditor saves files of Kafka as editors do. The content must be the same, and the
// checks must report the forms that Kafka refuses: its properties are those of Java, which keep
// spaces, and numbers with spaces are none.
func TestRead_SavedByEditor(t *testing.T) {
	read := func(f func([]byte) (any, error), check func([]byte) error) func([]byte) (any, error, error) {
		return func(b []byte) (any, error, error) {
			content, err := f(b)
			return content, err, check(b)
		}
	}
	for _, c := range []struct {
		file string
		kind int
		read func([]byte) (any, error, error)
	}{
		{MetaFile, 0, read(func(b []byte) (any, error) { return ReadMeta(b) }, CheckMeta)},
		{PartitionMetadataFile, 1, read(func(b []byte) (any, error) { return ReadPartitionMetadata(b) }, CheckPartitionMetadata)},
		{LeaderEpochFile, 2, read(func(b []byte) (any, error) { return ReadEpochs(b) }, CheckEntries)},
		{RecoveryPointFile, 2, read(func(b []byte) (any, error) { return ReadOffsets(b) }, CheckEntries)},
	} {
		for path, content := range kafkaFiles(t, c.file) {
			if len(content) == 0 {
				continue
			}
			want, err, _ := c.read(content)
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			for _, form := range savedAs {
				got, err, refused := c.read([]byte(form.save(string(content))))
				if err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s, %s: %+v, %v; want %+v", path, form.name, got, err, want)
				}
				if (refused == nil) != form.kafka[c.kind] || refused != nil && !errors.Is(refused, ErrFormat) {
					t.Errorf("%s, %s: Kafka accepts it: %v; checked: %v", path, form.name, form.kafka[c.kind], refused)
				}
			}
		}
	}
}

// TestReadMeta_UTF16WithoutMark: text without a mark is not guessed.
func TestReadMeta_UTF16WithoutMark(t *testing.T) {
	content := inUTF16("node.id=1\n", binary.LittleEndian)[2:]
	_, err := ReadMeta([]byte(content))
	checkRefused(t, content, err, 1, "save the file as UTF-8")
}

func TestReadMeta_Latin1(t *testing.T) {
	meta, err := ReadMeta([]byte("rack=\xfc\n"))
	if err != nil || meta.Properties["rack"] != "ü" {
		t.Errorf("got %q, %v", meta.Properties, err)
	}
}
