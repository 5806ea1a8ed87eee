package log

import (
	"context"
	"errors"
)

// VerifyBatches checks the batches that readers can see from an offset on, and that no segment is
// missing. It holds no lock, and after each read calls pause with its size and the next offset.
// Errors: a *CorruptionError, ErrClosed, that of ctx, those of the file system.
func (in inside) VerifyBatches(ctx context.Context, from int64, pause func(bytes int, next int64)) error {
	l := in.Of
	for offset, end := from, l.front.HighWatermark(); ; {
		if l.isTiered.Load() {
			offset = max(offset, l.localStart())
		}
		if offset = max(offset, l.front.LogStart()); offset >= end {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		f, err := l.Read(offset, ReadOptions{})
		if errors.Is(err, ErrOffsetOutOfRange) && offset < l.front.LogStart() || errors.Is(err, ErrRemote) && l.isTiered.Load() {
			continue
		}
		if err != nil {
			return err
		}
		for b := range f.Batches() {
			if err = l.checkEpoch(b); err != nil {
				err = &CorruptionError{File: l.o.Dir, Offset: b.BaseOffset(), ReadableFrom: b.NextOffset(), Err: err}
				break
			}
		}
		offset = max(f.NextOffset(), offset+1)
		size := f.Len()
		if f.Close(); err != nil {
			return err
		}
		pause(size, offset)
	}
}

// IntactBatches calls emit with verified batches from the one with an offset on, up to the first
// damaged one or about DefaultReadBytes. Unlike Read it returns batches below the log start too, as
// long as their segment exists: another node may need them to restore its first segment.
// Errors: those of Read.
func (in inside) IntactBatches(offset int64, emit func([]byte) error) (err error) {
	l, f := in.Of, newFetched()
	defer f.Close()
	f.Frontiers, f.from = l.Frontiers(), offset
	if v := l.view.Load(); v.find(offset) < 0 || offset >= f.HighWatermark {
		return &OffsetError{Requested: offset, LogStart: f.LogStart, LogEnd: f.HighWatermark}
	}
	// A bad sector fails the whole read, and may be after the first batch.
	for _, bytesMax := range []int{DefaultReadBytes, 1} {
		if err = l.fill(f, f.HighWatermark, ReadOptions{BytesMax: bytesMax}); err == nil {
			return emit(f.Bytes())
		}
		if err = l.readFailed(offset, err); errors.Is(err, ErrCorrupt) {
			break
		}
	}
	return err
}
