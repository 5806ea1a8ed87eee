package liveness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// patience is the simulated time that a call may take. It allows for a few runs of the maintenance loop,
// but not for a periodic checkpoint, which would hide a forgotten flush.
const patience = 4 * time.Second

// never is longer than any history.
const never = time.Hour

// subject is a store, its catalog or a single log.
type subject interface {
	// open opens the subject, and connects the history's partitions to it.
	open()
	// startClients starts the clients of one round.
	startClients()
	// repair makes the partitions work again that a fault has disabled.
	repair()
	// check checks what the partitions do not know about.
	check()
	close(ctx context.Context) error
}

// history is the run of one seed.
type history struct {
	seed        uint64
	rng         *rand.Rand // only the goroutine of play uses it
	reached     *tally
	disk        *disk
	subject     subject
	partitions  []*partition
	round       context.Context // ends the calls that wait for something that may never happen
	clients     sync.WaitGroup
	closing     atomic.Bool
	pausing     atomic.Bool // a goroutine makes a long pause
	closeFailed bool
	lastID      atomic.Uint64 // of the records

	mu      sync.Mutex
	pending map[*call]bool
	trace   string
}

func newHistory(seed uint64, reached *tally) *history {
	return &history{seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), reached: reached, pending: map[*call]bool{}}
}

// note adds a line to the report of a failure.
func (h *history) note(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trace += fmt.Sprintf(format+"\n", args...)
}

func (h *history) play() {
	h.disk = newDisk(h.seed)
	wait.SetPause(h.pause)
	rounds := 1 + h.rng.IntN(3)
	switch h.rng.IntN(3) {
	case 0:
		h.subject = newStore(h)
	case 1:
		h.subject = newTinyCatalog(h)
		rounds *= 2
	default:
		h.subject = newSingleLog(h)
		rounds *= 3
	}
	h.step("open", h.subject.open)
	for i := range rounds {
		h.playRound(i == rounds-1 && oneIn(h.rng, 3))
	}
	h.step("the last check", func() {
		h.subject.check()
		for _, p := range h.partitions {
			p.checkWritable()
			p.checkReadable()
		}
		h.must("Close", h.subject.close(context.Background()))
	})
}

// playRound runs clients during one shortage. If closes is set, it closes the subject under them.
func (h *history) playRound(closes bool) {
	ctx, endRound := context.WithCancel(context.Background())
	defer endRound()
	h.round = ctx
	h.note("round with %s, closes: %t", h.disk.plan(h.rng), closes)
	h.subject.startClients()
	if closes {
		h.start(h.closeAtRandom)
	}
	h.observe()
	switch {
	case closes:
		h.checkReturned(endsWithClose, "after Close")
	case !h.disk.failed.Load():
		h.checkReturned(endsAfterShortage, "although nothing is lacking")
	case !h.disk.shortage.mayBlock:
		h.checkReturned(endsOnFullDisk, "during the shortage")
	}
	if h.disk.endShortage(); h.disk.failed.Load() {
		h.observe()
	}
	h.checkReturned(endsAfterShortage, "after the shortage")
	endRound()
	h.step("the end of the clients", h.clients.Wait)
	for _, p := range h.partitions {
		if p.reopens || closes && h.closeFailed {
			p.forgetUnacknowledged()
			p.reopens = false
		}
	}
	if closes {
		h.step("open", h.subject.open)
		h.closing.Store(false)
		return
	}
	for _, p := range h.partitions {
		p.checkDurable()
	}
	h.step("the repair", h.subject.repair)
}

func (h *history) closeAtRandom(rng *rand.Rand) {
	delay(rng)
	h.closing.Store(true)
	h.closeFailed = !h.do(context.Background(), call{name: "Close"}, h.subject.close)
}

// start runs a client with random numbers of its own.
func (h *history) start(client func(*rand.Rand)) {
	rng := rand.New(rand.NewPCG(h.rng.Uint64(), 0))
	h.clients.Go(func() { client(rng) })
}

// startSometimes starts a client in one of n rounds.
func (h *history) startSometimes(n int, client func(*rand.Rand)) {
	if oneIn(h.rng, n) {
		h.start(client)
	}
}

// step runs a part of the history that must end without help.
func (h *history) step(name string, run func()) {
	defer time.AfterFunc(time.Minute, func() { h.fail("%s hangs", name) }).Stop()
	run()
}

func (h *history) must(name string, err error) {
	if err != nil {
		h.fail("%s: %v", name, err)
	}
}

// observe lets the time of patience pass, and looks for lost wake-ups at growing intervals.
func (h *history) observe() {
	began := time.Now()
	for after := patience >> 12; after <= patience; after *= 4 {
		synctest.Sleep(after - time.Since(began))
		h.checkAwake()
	}
}

// delay lets a client act at a random moment: among the others, or after they have gone to sleep.
func delay(rng *rand.Rand) {
	time.Sleep(pick(rng, 0, 0, 0, time.Millisecond, 5*time.Millisecond, 100*time.Millisecond))
	yield(rng.IntN(1 << rng.IntN(8)))
}
