package points

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log/bucket"
)

const (
	// packBytes limits the size of a pack, unless one batch or file is larger.
	packBytes = 16 << 20
	// packBytesMin is that limit with little memory. A full pack must not count as small, or it would be merged again.
	packBytesMin = packBytes / 2
	// filling is the number of packs that are being filled: the shared one, and the next piece.
	filling = 2
	// uploadsMax is the number of packs that are uploaded meanwhile.
	uploadsMax = 3
)

// The range of Options.BufferBytes.
const (
	BufferBytesMin = filling * packBytesMin
	BufferBytesMax = (filling + uploadsMax) * packBytes
)

// divideBuffer returns the size of packs, and the number of uploads in the background, that fit into some memory.
func divideBuffer(bytes int64) (size int64, uploads int) {
	size = max(bytes/(filling+uploadsMax), packBytesMin)
	return size, int(bytes/size) - filling
}

// packer puts the new bytes of one point into packs, and uploads these. Large pieces get a pack of
// their own, so that they are never uploaded again because their neighbors are unused.
type packer struct {
	ctx      context.Context // ends with the first error
	fail     context.CancelCauseFunc
	bucket   bucket.Bucket
	prefix   string
	now      time.Time
	size     int64            // limits a pack, unless one batch or file is larger
	usable   map[string]int64 // gets the new packs; finish removes those that were not stored
	uploaded func(bytes int64)

	begun      []string
	shared     []byte // the small pieces that wait for more
	sharedName string

	slots  chan struct{} // one for each upload in progress; nil: they run on the calling goroutine
	spare  chan []byte   // buffers of finished uploads
	group  sync.WaitGroup
	stored sync.Map // names of the packs that were read back
}

// isSmall reports whether a piece shares its pack.
func isSmall(size int64) bool { return size < packBytes/4 }

// add stores a piece, and takes over its memory. It returns an empty buffer for the next one.
func (k *packer) add(piece []byte) (e extent, next []byte) {
	if len(piece) == 0 {
		return extent{}, piece
	}
	e.content = contentOf(piece)
	if !isSmall(e.Size) {
		e.Pack = k.begin()
		k.upload(e.Pack, piece)
		return e, k.buffer()
	}
	if int64(len(k.shared))+e.Size > k.size {
		k.flush()
	}
	if len(k.shared) == 0 {
		k.sharedName = k.begin()
	}
	e.Pack, e.Pos = k.sharedName, int64(len(k.shared))
	k.shared = append(k.grow(k.shared, e.Size), piece...)
	return e, piece[:0]
}

// grow makes room for more bytes in a buffer, up to the size of a pack. Beyond an eighth of that, it takes the whole
// size at once, because the old and the new buffer are both in memory for a while.
func (k *packer) grow(b []byte, more int64) []byte {
	need := min(int64(len(b))+more, k.size)
	if need <= int64(cap(b)) {
		return b
	}
	if need = max(need, 2*int64(cap(b))); need > k.size/8 {
		need = k.size
	}
	return append(make([]byte, 0, need), b...)
}

func contentOf(b []byte) content { return content{Size: int64(len(b)), Sum: xxhash.Sum64(b)} }

func (k *packer) begin() string {
	name := newPackName(k.now, len(k.begun))
	k.begun, k.usable[name] = append(k.begun, name), 0
	return name
}

func (k *packer) buffer() []byte {
	select {
	case b := <-k.spare:
		return b[:0]
	default:
		return nil
	}
}

// flush uploads the shared pack.
func (k *packer) flush() {
	if len(k.shared) > 0 {
		k.upload(k.sharedName, k.shared)
		k.shared = k.buffer()
	}
}

// upload begins to upload a pack, once fewer uploads than the limit are in progress.
func (k *packer) upload(name string, pack []byte) {
	k.usable[name] = int64(len(pack))
	put := func() {
		if k.ctx.Err() != nil {
			return
		}
		if err := putChecked(k.ctx, k.bucket, k.prefix+name, pack, packCheckBytes); err != nil {
			k.fail(err)
			return
		}
		k.stored.Store(name, nil)
		k.uploaded(int64(len(pack)))
		if int64(cap(pack)) > k.size { // It has grown for a large batch, which is rare.
			return
		}
		wait.Offer(k.spare, pack)
	}
	if k.slots == nil {
		put()
		return
	}
	k.slots <- struct{}{}
	k.group.Go(func() { // ends with its requests, which have timeouts
		put()
		<-k.slots
	})
}

// finish uploads the rest, and waits for all uploads. It returns the first error.
func (k *packer) finish() error {
	k.flush()
	k.group.Wait()
	for _, name := range k.begun {
		if _, stored := k.stored.Load(name); !stored {
			delete(k.usable, name)
		}
	}
	return context.Cause(k.ctx)
}

// packCheckBytes is how much of the end of a pack is read back.
const packCheckBytes = 4 << 10

// putChecked stores an object, and compares its size and its last bytes with what it then reads.
func putChecked(ctx context.Context, b bucket.Bucket, name string, object []byte, last int) error {
	if err := b.Put(ctx, name, bytes.NewReader(object), int64(len(object))); err != nil {
		return err
	}
	pos := max(len(object)-last, 0)
	read := make([]byte, len(object)-pos)
	n, size, err := b.Get(ctx, name, int64(pos), read)
	if err == nil && (size != int64(len(object)) || !bytes.Equal(read[:n], object[pos:])) {
		err = fmt.Errorf("%w: %s differs from what was uploaded", ErrDamaged, name)
	}
	return err
}
