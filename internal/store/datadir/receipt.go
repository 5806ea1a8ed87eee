package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ReceiptFile names the newest restore point of which the directory has lost nothing.
const ReceiptFile = layout.Receipt

// Receipt is the content of ReceiptFile.
type Receipt struct {
	History, Point string // ids
	// Keeps has the objects of the earlier points of which the directory may have lost something.
	Keeps []string
}

var receiptPattern = regexp.MustCompile(`^([0-9a-f]{16}) ([0-9]+-[0-9a-f]{8,})\n((?:\S+\n)*)$`)

// WriteReceipt replaces ReceiptFile.
func WriteReceipt(fsys vfs.FS, dir string, r Receipt) error {
	text := r.History + " " + r.Point + "\n"
	for _, object := range r.Keeps {
		text += object + "\n"
	}
	return vfs.Replace(fsys, filepath.Join(dir, ReceiptFile), []byte(text))
}

// ReadReceipt returns the content of ReceiptFile, which is zero if that file does not exist, and with an error.
func ReadReceipt(fsys vfs.FS, dir string) (Receipt, error) {
	text, err := vfs.ReadFile(fsys, filepath.Join(dir, ReceiptFile), RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return Receipt{}, nil
	}
	if err != nil {
		return Receipt{}, err
	}
	parts := receiptPattern.FindStringSubmatch(string(text))
	if parts == nil {
		return Receipt{}, errors.New("it names no restore point")
	}
	return Receipt{History: parts[1], Point: parts[2], Keeps: strings.Fields(parts[3])}, nil
}
