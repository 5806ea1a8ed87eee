package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ReceiptFile names the newest restore point of which the directory has lost nothing. Only release 0.6.0 writes it.
//
// The file is text. The first line has the store's id and the id of its newest restore point, separated by a space.
// Each further line names the object of an earlier point that does not expire.
const ReceiptFile = layout.Receipt

// Receipt is the content of ReceiptFile.
type Receipt struct {
	History, Point string // ids
	// Keeps has the objects of the earlier points of which the directory may have lost something.
	Keeps []string
}

var receiptPattern = regexp.MustCompile(`^([0-9a-f]{16}) ([0-9]+-[0-9a-f]{8,})\n((?:\S+\n)*)$`)

// Covers reports whether the receipt is that of a point, or of a later one. A receipt with the same sequence and
// another id is that of an attempt which had less, and was not published.
func (r Receipt) Covers(history, point string) bool {
	sequence := func(id string) int64 {
		text, _, _ := strings.Cut(id, "-")
		n, _ := strconv.ParseInt(text, 10, 64) // 0 if there is no receipt
		return n
	}
	return r.History == history && (r.Point == point || sequence(r.Point) > sequence(point))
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
