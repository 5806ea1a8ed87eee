package wait

import (
	"context"
	"runtime"
	"sync"
	"unsafe"
	"weak"
)

// Ending is the end of a context that has no function to cancel it. It ends with its parent, or earlier with Expire.
//
// A child from package context stays in its parent until one of them ends, so a parent that lives for ever would collect
// them. The parent of an Ending knows its channel only weakly, and forgets it when no goroutine and no derived context
// has that any more. It is the channel that counts, because a goroutine that waits for it keeps nothing else. The cost is
// that the end of the parent arrives on another goroutine. Done and State make up for that by looking at the parent.
type Ending struct {
	done       chan struct{}
	parentDone <-chan struct{}
	*endingState
}

// endingState is the part of an Ending that its parent keeps.
type endingState struct {
	channel weakChannel

	mu        sync.Mutex // leaf
	hasEnded  bool
	isSettled bool            // Expire has no effect
	expired   context.Context // has ended with the cause of Expire; nil without one
	funcs     map[*func()]struct{}
}

// EndingKey is the key for which a context with an Ending must return that as its value.
type EndingKey struct{}

// NewEnding returns an Ending. It makes no call of the parent after it has returned.
func NewEnding(parent context.Context) *Ending {
	e := &Ending{done: make(chan struct{}), parentDone: parent.Done(), endingState: new(endingState)}
	e.channel = makeWeakChannel(e.done)
	if e.parentDone == nil {
		return e
	}
	var stop func() bool
	if outer, _ := parent.Value(EndingKey{}).(*Ending); outer != nil && outer.done == e.parentDone {
		stop = outer.AfterFunc(e.endingState.endWithParent)
	} else {
		stop = context.AfterFunc(&parentEnd{Context: context.Background(), done: e.parentDone, parent: parent}, e.endingState.endWithParent)
	}
	afterCollection(e.done, func() { stop() })
	return e
}

// Done returns the channel that is closed at the end.
func (e *Ending) Done() <-chan struct{} {
	if isClosed(e.parentDone) {
		e.endWithParent()
	}
	return e.done
}

// State reports whether the end has come. If Expire has caused it, it also returns a context that has ended with the cause.
// Only Value of such a context can give the cause to context.Cause.
func (e *Ending) State() (hasEnded bool, expired context.Context) {
	if !isClosed(e.Done()) {
		return false, nil
	}
	return true, e.expired // It was set before the channel was closed.
}

// Expire ends e with a cause, unless the parent has ended or Settle was called.
func (e *Ending) Expire(cause error) {
	if isClosed(e.Done()) {
		return
	}
	e.end(cause)
}

// Settle makes later calls of Expire do nothing.
func (e *Ending) Settle() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.isSettled = true
}

// AfterFunc is the method with which package context links a derived context. The goroutine that ends e calls f, so f
// must not block.
func (e *Ending) AfterFunc(f func()) (stop func() bool) {
	call := func() {
		f()
		runtime.KeepAlive(e.done) // The parent must not forget e while f waits.
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.hasEnded {
		go call() // The caller may hold a lock that f needs.
		return func() bool { return false }
	}
	if e.funcs == nil {
		e.funcs = map[*func()]struct{}{}
	}
	e.funcs[&call] = struct{}{}
	return func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		_, isWaiting := e.funcs[&call]
		delete(e.funcs, &call)
		return isWaiting
	}
}

func (s *endingState) endWithParent() { s.end(nil) }

// end ends the context with the cause of Expire, or with its parent if that is nil.
func (s *endingState) end(cause error) {
	s.mu.Lock()
	if s.hasEnded || (s.isSettled && cause != nil) {
		s.mu.Unlock()
		return
	}
	s.hasEnded = true
	if cause != nil {
		expired, cancel := context.WithCancelCause(context.Background())
		cancel(cause)
		s.expired = expired
	}
	if done := s.channel.value(); done != nil {
		close(done)
	}
	funcs := s.funcs
	s.funcs = nil
	s.mu.Unlock()
	for f := range funcs {
		(*f)()
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// parentEnd is what package context keeps of the parent of an Ending. A server may use that for another request or take
// it apart, as fasthttp does.
type parentEnd struct {
	context.Context
	done <-chan struct{}

	first  sync.Once
	parent context.Context // until package context has asked it for the owner of its channel
	owner  any
}

func (p *parentEnd) Done() <-chan struct{} { return p.done }

func (p *parentEnd) Err() error {
	if isClosed(p.done) {
		return context.Canceled
	}
	return nil
}

func (p *parentEnd) Value(key any) any {
	p.first.Do(func() {
		p.owner = p.parent.Value(key)
		p.parent = nil
	})
	return p.owner
}

// relays has a context for each open channel that parentEnd.AfterFunc watches.
var relays sync.Map

// AfterFunc is called by package context if the channel is not one of its own. It watches each such channel with one
// goroutine, which ends when the channel is closed. Package context would start one for each Ending. The garbage
// collector would have to wake that, which is fatal in a bubble of package synctest.
func (p *parentEnd) AfterFunc(f func()) (stop func() bool) {
	done := p.done
	relay, isWatched := relays.Load(done)
	if !isWatched {
		ctx, cancel := context.WithCancel(context.Background())
		relay, isWatched = relays.LoadOrStore(done, ctx)
		go func() {
			defer cancel()
			if !isWatched {
				<-done
				relays.Delete(done)
			}
		}()
	}
	return context.AfterFunc(relay.(context.Context), f)
}

// weakChannel refers to a channel without keeping it in memory. A channel is a pointer to an object on the heap, but the
// packages weak and runtime do not take its type. TestWeakChannel checks that the conversions work.
type weakChannel struct{ address weak.Pointer[byte] }

func addressOf(c chan struct{}) *byte { return *(**byte)(unsafe.Pointer(&c)) }

func makeWeakChannel(c chan struct{}) weakChannel { return weakChannel{weak.Make(addressOf(c))} }

// value returns the channel, or nil if it has been collected.
func (w weakChannel) value() chan struct{} {
	address := w.address.Value()
	return *(*chan struct{})(unsafe.Pointer(&address))
}

// afterCollection calls f some time after a channel has become unreachable. f must not refer to it.
func afterCollection(c chan struct{}, f func()) {
	runtime.AddCleanup(addressOf(c), func(f func()) { f() }, f)
}
