package bearer

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// keyCache holds the keys of a provider. One goroutine makes all attempts to get them, one after the other. Keys
// stay in use until an attempt succeeds, however long the provider is down.
type keyCache struct {
	options  Options
	latest   atomic.Pointer[keyState]
	started  atomic.Int64  // number of the latest attempt that has begun; the first one is 1
	demanded chan struct{} // has an element if a token waits for an attempt that has not begun
	stopped  chan struct{} // closed when run returns
}

// keyState is the result of an attempt. It never changes.
type keyState struct {
	keys     keySet
	attempt  int64
	failed   bool          // keys are those of an earlier attempt
	replaced chan struct{} // closed when there is a later state
}

const (
	// demandPause is the least time between an attempt and one that a token demands. It keeps tokens with
	// invented key ids from flooding the provider.
	demandPause = 2 * time.Second
	// warningPause is the least time between two warnings about failed attempts.
	warningPause = time.Minute
	// droppedLinesMax limits the dropped keys that are logged within a warningPause.
	droppedLinesMax = 20
)

func newKeyCache(o Options) *keyCache {
	c := &keyCache{options: o, demanded: make(chan struct{}, 1), stopped: make(chan struct{})}
	c.latest.Store(&keyState{replaced: make(chan struct{})})
	return c
}

// nextAttempt returns the number of the first attempt that has not begun yet.
func (c *keyCache) nextAttempt() int64 { return c.started.Load() + 1 }

// await returns the latest state when an attempt has ended, when ctx ends, or when the cache has stopped.
func (c *keyCache) await(ctx context.Context, attempt int64) *keyState {
	for {
		s := c.latest.Load()
		if s.attempt >= attempt {
			return s
		}
		select {
		case <-s.replaced:
		case <-ctx.Done():
			return s
		case <-c.stopped:
			return s
		}
	}
}

// demand makes an attempt begin as soon as demandPause allows, and awaits it.
func (c *keyCache) demand(ctx context.Context, attempt int64) *keyState {
	if c.started.Load() < attempt {
		wait.Notify(c.demanded)
	}
	return c.await(ctx, attempt)
}

func (c *keyCache) publish(s keyState) {
	s.replaced = make(chan struct{})
	close(c.latest.Swap(&s).replaced)
}

func (c *keyCache) run(ctx context.Context, logger *slog.Logger, saved SavedKeys) {
	defer close(c.stopped)
	o := &c.options
	l := loader{options: o, logger: logger.With("source", o.source()), saved: saved}
	l.restore()
	c.publish(keyState{keys: l.keys})
	for backoff := o.RetryBackoff; ; {
		select { // this attempt satisfies all demands so far
		case <-c.demanded:
		default:
		}
		attempt := c.started.Add(1)
		failed := !l.load(ctx)
		c.publish(keyState{keys: l.keys, attempt: attempt, failed: failed})
		pause := o.Refresh
		if failed {
			pause = min(backoff, o.RetryBackoffMax)
			backoff = max(pause, 2*pause) // the product may overflow
		} else {
			backoff = o.RetryBackoff
		}
		if !c.pause(ctx, pause) {
			return
		}
	}
}

// pause waits until the next attempt is due or demanded. It reports false if ctx ends first.
func (c *keyCache) pause(ctx context.Context, d time.Duration) bool {
	due, earliest := time.After(d), time.After(demandPause)
	var demanded chan struct{} // nil until demandPause has passed
	for {
		select {
		case <-earliest:
			demanded = c.demanded
		case <-demanded:
			return true
		case <-due:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// loader gets, saves and logs the keys for the goroutine of a keyCache.
type loader struct {
	options *Options
	logger  *slog.Logger
	saved   SavedKeys

	keys     keySet
	content  []byte    // from which the keys are
	reported bool      // the last line of the log says that these keys are loaded
	warned   time.Time // of the last warning about a failed attempt

	dropped      map[string]bool // the keys of the latest set that cannot be used, with their reasons
	droppedLines int             // logged since droppedSince
	droppedSince time.Time
}

// use replaces the keys by those of a set. It logs the dropped keys that the previous set did not have.
func (l *loader) use(content []byte) error {
	keys, dropped, err := parseKeys(content)
	if err != nil {
		return err
	}
	known := l.dropped
	l.keys, l.dropped = keys, map[string]bool{}
	for _, d := range dropped {
		if l.dropped[d.String()] = true; !known[d.String()] {
			l.logDropped(d)
		}
	}
	return nil
}

func (l *loader) logDropped(d droppedKey) {
	if time.Since(l.droppedSince) >= warningPause {
		l.droppedLines, l.droppedSince = 0, time.Now()
	}
	log := l.logger.Warn
	if errors.Is(d.reason, errOtherUse) { // many providers also publish their keys for encryption
		log = l.logger.Info
	}
	if l.droppedLines++; l.droppedLines <= droppedLinesMax {
		log("a key of the identity provider is not used, so its tokens are refused", "key", d.id, "reason", d.reason)
	} else if l.droppedLines == droppedLinesMax+1 {
		l.logger.Warn("further keys of the identity provider cannot be used, and are not logged for up to a minute")
	}
}

// restore reads the keys that an earlier run has saved.
func (l *loader) restore() {
	content, err := l.saved.read()
	if err == nil {
		err = l.use(content)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		l.logger.Warn("cannot read the saved keys of the identity provider", "file", l.saved.Path, "error", err)
	}
}

// load makes one attempt, and reports whether it has succeeded.
func (l *loader) load(ctx context.Context) bool {
	content, err := l.options.fetch(ctx)
	if err == nil && (l.content == nil || !bytes.Equal(content, l.content)) {
		err = l.replace(content)
	}
	switch {
	case ctx.Err() != nil:
	case err != nil && time.Since(l.warned) >= warningPause:
		l.logger.Warn("cannot get the keys of the identity provider, so only the known keys work", "keys", len(l.keys), "error", err)
		l.warned, l.reported = time.Now(), false
	case err == nil && !l.reported && len(l.keys) == 0:
		l.logger.Warn("the identity provider has no usable key, so all tokens are refused")
		l.reported = true
	case err == nil && !l.reported:
		l.logger.Info("loaded the keys of the identity provider", "keys", len(l.keys))
		l.reported = true
	}
	return err == nil
}

// replace uses and saves the keys of a new answer.
func (l *loader) replace(content []byte) error {
	if err := l.use(content); err != nil {
		return err
	}
	l.content, l.reported = content, false
	if err := l.saved.write(content); err != nil {
		l.logger.Warn("cannot save the keys of the identity provider for the next start", "file", l.saved.Path, "error", err)
	}
	return nil
}
