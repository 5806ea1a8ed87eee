package clustersim

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// errSiteLost is the panic that ends a client of the old site.
var errSiteLost = errors.New("the site is lost")

// sites is a cluster with one machine at a second site, and what it has promised to its clients and its operator.
type sites struct {
	*model
	*world
	far        *machine
	old        []*machine // of the main site, once that is lost
	writer     *producer  // writes one record after the other to both partitions of events
	transactor *producer

	promises    []promise
	producerIDs []int64
	currentAt   time.Time // the latest time that any node has reported for the far one
	wipedAt     time.Time // when the far one got a new disk
	wasVoter    bool      // the far one has been more than a standby
	isWatching  bool
}

// promise is what was acknowledged at some time.
type promise struct {
	at          time.Time
	ends        map[oncelog.TopicPartition]int64
	offset      int64
	credentials int
}

// newSites founds a cluster with some records, and adds a standby without starting it.
func newSites(w *world, voters int32) *sites {
	w.shift = 5 * time.Minute // The leader epochs by the clock begin with the simulation.
	w.found(voters)
	s := &sites{world: w, model: newModel(w), isWatching: true}
	s.writer, s.transactor = s.newProducer("writer"), s.newTransactor("transactor")
	s.writer.writeSome(4)
	s.transactor.transact(true)
	w.do("join the group", joinGroup)
	s.far = w.addStandby(voters + 1)
	w.line = line{far: map[string]bool{s.far.address: true}, latency: 25 * time.Millisecond}
	w.start(nil, s.watch)
	return s
}

// runningSites is newSites with a standby that is current.
func runningSites(w *world, voters int32) *sites {
	s := newSites(w, voters)
	w.boot(s.far)
	w.awaitSync()
	return s
}

func (w *world) addStandby(number int32) *machine {
	(&history{world: w}).order("add a standby", node.ErrDuplicateNode, func(n *node.Node) error { return n.AddStandby(ctx, number, addressOf(number)) })
	return w.newMachine(number, addressOf(number))
}

// joinGroup records a member of the group, as a broker does.
func joinGroup(s *oncelog.Store) error {
	stored := grouprecord.Classic{ProtocolType: "consumer", Generation: 1, Members: []grouprecord.ClassicMember{{ID: "member"}}}
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(1, grouprecord.AppendKey(nil, grouprecord.TypeClassic, group), grouprecord.AppendClassic(nil, &stored))
	record, err := b.Finish()
	if err != nil {
		return err
	}
	l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: topic.ConsumerOffsets})
	if err == nil {
		_, err = l.Append(ctx, record, log.AppendOptions{Origin: log.OriginCoordinator})
	}
	return err
}

// watch notes what is acknowledged, and what the nodes report of the standby.
func (s *sites) watch() {
	for ; s.isWatching && len(s.tasks) > 2; s.sleep(50 * time.Millisecond) {
		s.promises = append(s.promises, promise{s.now, maps.Clone(s.ends), s.offset, s.credentials})
		for _, p := range s.processes() {
			if m, _ := p.node.Status().Standby(s.far.number); m.CurrentAt.After(s.currentAt) && m.CurrentAt.After(s.wipedAt) {
				s.currentAt = m.CurrentAt
			}
		}
	}
}

// wipeFar gives the machine at the second site a new disk.
func (s *sites) wipeFar() {
	if s.far.process != nil {
		s.far.process.kill()
	}
	s.note("wipe node %d", s.far.number)
	s.far.files, s.far.shown = vfs.NewMem(), nil
	s.far.rotten, s.far.tampered = false, false
	s.wipedAt, s.currentAt = s.now, time.Time{}
}

// awaitProblem waits until a node reports a problem of the standby with some words.
func (s *sites) awaitProblem(d time.Duration, at *machine, words string) {
	s.await(d, fmt.Sprintf("node %d says %q", at.number, words), func() bool {
		m, _ := at.process.node.Status().Standby(s.far.number)
		return strings.Contains(m.Problem, words)
	})
}

// loseSite cuts the line for good, and ends the clients.
func (s *sites) loseSite() {
	s.note("the main site is lost")
	s.isSiteLost, s.line.isCut, s.isWatching = true, true, false
	s.old = slices.DeleteFunc(s.machines, func(m *machine) bool { return m == s.far })
	s.machines = nil
	for _, m := range s.old {
		m.isLost, m.mayStop = true, true
	}
}

// cutPowerOfOld stops the nodes of the lost site.
func (s *sites) cutPowerOfOld() {
	for _, m := range s.old {
		if m.process != nil {
			m.process.cutPower()
		}
	}
}

// tryFailover runs the command on the disk of a machine. It crashes after some operations, unless that is negative.
func (w *world) tryFailover(m *machine, crashIn int, onlyCheck bool) (result node.FailedOver, hasCrashed bool, err error) {
	command := &process{machine: &machine{address: m.address}, w: w}
	disk := rig.NewDisk(m.files, rand.New(rand.NewPCG(w.seed, w.rng.Uint64())), command.wallTime)
	disk.Died = func(faultfs.Op) { m.files = disk.AfterCrash(w.chance(0.5), false) }
	if crashIn >= 0 {
		disk.CrashIn(crashIn, w.chance(0.5))
	}
	o := w.storeOptions(disk.FS)
	o.Tier, o.Now = oncelog.TierOptions{}, command.wallTime // The command has no bucket.
	result, err = node.Failover(ctx, dir, node.FailoverOptions{Store: o, Dialer: command, Scheduler: commandTasks{w}, OnlyCheck: onlyCheck})
	w.note("the failover of node %d returns %v; crashed: %v", m.number, err, disk.Dead)
	return result, disk.Dead, err
}

// commandTasks is the node.Scheduler of a command.
type commandTasks struct{ w *world }

func (c commandTasks) Now() time.Time                          { return c.w.now }
func (c commandTasks) Go(task func())                          { c.w.start(nil, task) }
func (c commandTasks) Wait(ready func() bool, until time.Time) { c.w.wait(ready, until) }
func (c commandTasks) Alone() func()                           { return func() {} }

// failOver follows the manual on the stopped far machine, and repeats the command after crashes at some operations.
func (s *sites) failOver(crashes ...int) (result node.FailedOver, err error) {
	for _, crashIn := range append(crashes, -1) {
		var hasCrashed bool
		until := result.Until
		result, hasCrashed, err = s.tryFailover(s.far, crashIn, false)
		if err != nil && strings.Contains(err.Error(), "as it is after a failover") && len(crashes) > 0 { // It has crashed after its last change.
			return node.FailedOver{Until: until}, nil
		}
		if !hasCrashed {
			break
		}
		s.counts.InterruptedFailovers++
	}
	return result, err
}

// takeOver loses the main site, fails over, and checks the successor.
func (s *sites) takeOver() node.FailedOver {
	s.loseSite()
	s.cutPowerOfOld()
	if s.far.process != nil {
		s.far.process.cutPower()
	}
	s.far.files.SetCapacity(0)
	result, err := s.failOver()
	s.must(err)
	s.startSuccessor(result)
	return result
}

// startSuccessor checks what a failover has left, and starts it. The model is then that of the successor.
func (s *sites) startSuccessor(result node.FailedOver) {
	s.counts.Failovers++
	if result.RolledBack {
		s.counts.Rollbacks++
	}
	if until := result.Until.Add(-s.shift); until.After(s.currentAt) {
		s.currentAt = until
	}
	old := s.model
	s.must(s.readSuccessor(func(store *oncelog.Store) error {
		return errors.Join(s.checkInstant(store), s.checkPromises(store), checkWhole(store), s.adopt(store))
	}))
	lastTerm := slices.Max(slices.Collect(maps.Keys(s.ledger.leaders)))
	s.ledger, s.machines, s.isSiteLost = newLedger(), []*machine{s.far}, false
	s.far.shown = nil
	s.boot(s.far)
	if term := s.awaitLeader(3 * time.Second).node.Role().Term; term <= lastTerm {
		s.fail("the successor has the leader epoch %d, and the old site had %d", term, lastTerm)
	}
	s.checkFencing(old)
	s.writer, s.transactor = s.newProducer("second writer"), s.newTransactor("transactor")
	if slices.Contains(s.producerIDs, s.writer.id.ID) || slices.Contains(s.producerIDs, s.transactor.id.ID) {
		s.fail("the successor gives out the producer id %d or %d again", s.writer.id.ID, s.transactor.id.ID)
	}
	s.transactor.sent = 1000
	s.writer.writeSome(2)
	s.transactor.transact(true)
	s.check()
}

// readSuccessor calls f with a copy of the far machine's directory, as a plain store.
func (s *sites) readSuccessor(f func(*oncelog.Store) error) error {
	files := s.far.files.KillClone()
	s.must(files.Remove(path.Join(dir, replica.NodeFile)))
	o := s.storeOptions(files)
	o.Now = func() time.Time { return s.now.Add(s.shift) }
	if s.storage != nil {
		o.Tier.Bucket = s.storage.Clone()
	}
	store, err := oncelog.Open(dir, o)
	if err != nil {
		return err
	}
	return errors.Join(f(store), store.Close(ctx))
}

// checkInstant returns an error unless a store has the records of the ledger at their offsets, and has those of the
// writer up to one of them in both partitions.
func (s *sites) checkInstant(store *oncelog.Store) error {
	var numbers []int
	for _, tp := range events {
		info, err := store.Topic(tp.Topic)
		part, findErr := store.Find(tp)
		if err := errors.Join(err, findErr); err != nil {
			return err
		}
		ends, err := part.Offsets()
		if err != nil {
			return err
		}
		err = scan(part, 0, ends.LogEnd, log.ReadOptions{}, func(b batch.Batch, r *batch.Record, _ []index.AbortedTxn) {
			if known, seen := s.ledger.records[place{partition{tp, info.ID}, r.Offset}]; seen && !b.IsControl() && known != factOf(b, r) {
				s.fail("the successor has %+v at offset %d of %s, where %+v was shown", factOf(b, r), r.Offset, tp, known)
			}
			name := strings.TrimSpace(string(r.Value[:min(len(r.Value), valueBytes)]))
			if text, isWriter := strings.CutPrefix(name, "writer/"); isWriter {
				n, _ := strconv.Atoi(text)
				numbers = append(numbers, n)
			}
		})
		if err != nil {
			return err
		}
	}
	slices.Sort(numbers)
	for i, n := range numbers {
		if n != i+1 {
			return fmt.Errorf("the successor has the writer's record %d, but not %d", n, i+1)
		}
	}
	return nil
}

// checkPromises returns an error unless a store has all that was acknowledged before the reported lag.
func (s *sites) checkPromises(store *oncelog.Store) error {
	var due promise
	for _, p := range s.promises {
		if !p.at.After(s.currentAt) {
			due = p
		}
	}
	for tp, end := range due.ends {
		part, err := store.Find(tp)
		if err != nil {
			return err
		}
		if has, err := part.Offsets(); err != nil || has.LogEnd < end {
			return fmt.Errorf("the lag was understated: %s ends at %d, and %d was acknowledged at %v: %v", tp, has.LogEnd, end, due.at.Sub(epoch), err)
		}
	}
	offsets, err := store.Groups().Fetch(ctx, nil, group, events[:1], true)
	if err == nil && due.ends != nil && (offsets[0].Offset < due.offset || credentialsOf(s.world, store) < due.credentials) {
		err = fmt.Errorf("the lag was understated: the group is at %d, want %d, or the credentials %d are missing", offsets[0].Offset, due.offset, due.credentials)
	}
	return err
}

// adopt replaces the model by what a store has.
func (s *sites) adopt(store *oncelog.Store) error {
	m := &model{w: s.world, records: map[oncelog.TopicPartition][]entry{}, ends: map[oncelog.TopicPartition]int64{}, topics: map[string]int{}}
	for _, t := range store.Topics() {
		if !strings.HasPrefix(t.Name, "__") {
			m.topics[t.Name] = len(t.Partitions)
		}
	}
	var err error
	for _, tp := range []oncelog.TopicPartition{events[0], events[1], latest, short} {
		if m.records[tp], err = committed(store, tp); err != nil {
			return err
		}
	}
	offsets, err := store.Groups().Fetch(ctx, nil, group, events[:1], true)
	if err != nil {
		return err
	}
	m.offset, m.credentials = offsets[0].Offset, credentialsOf(s.world, store)
	m.property, err = store.Property("note")
	s.model = m
	return err
}

// checkFencing lets the clients of the old site continue at the successor.
func (s *sites) checkFencing(old *model) {
	leader := s.leader()
	if _, err := once(leader, s.transactor.ending(true)); !errors.Is(err, txn.ErrInvalidIDMapping) {
		s.fail("the commit of an old producer returns %v", err)
	}
	if _, err := once(leader, s.transactor.next(events[0], "", 10).send); err == nil {
		s.fail("an old producer has added a record to its transaction")
	}
	r := s.writer.next(events[0], "", 10)
	a, err := once(leader, r.send)
	switch {
	case errors.Is(err, oncelog.ErrOutOfOrder):
	case err != nil || a.Duplicate:
		s.fail("the next record of an old idempotent producer returns %+v, %v", a, err)
	default:
		r.entry.offset = a.BaseOffset
		s.records[r.tp] = append(s.records[r.tp], r.entry)
	}
	members, err := once(leader, func(store *oncelog.Store) (int, error) {
		described, err := store.Groups().Describe(ctx, group)
		return described.Members, err
	})
	if err != nil || members > 0 {
		s.fail("the group has %d members of the old site: %v", members, err)
	}
	if s.offset > old.offset+1 {
		s.fail("the group is at %d, and %d was committed", s.offset, old.offset)
	}
}

// returnOld restores the link, and starts some nodes of the old site. Those that know the far machine must retire. None
// that starts now may lead.
func (s *sites) returnOld(which []*machine) {
	s.note("the old site returns")
	s.line.isCut, s.line.rate = false, 0
	clear(s.cut)
	clear(s.dark)
	for _, m := range s.old {
		if m.process != nil {
			m.process.resume()
		}
	}
	s.sleep(3 * time.Second) // The machines boot.
	var started []*machine
	for _, m := range s.old {
		if m.process == nil && slices.Contains(which, m) {
			m.hasLed = false
			s.boot(m)
			started = append(started, m)
		}
	}
	s.sleep(7 * time.Second)
	for _, m := range s.old {
		p := m.process
		if p == nil {
			continue
		}
		status := p.node.Status()
		_, isStandby := status.Standby(s.far.number)
		_, isMember := status.Member(s.far.number)
		isRetired := errors.Is(p.node.Err(), node.ErrRemoved)
		if m.hasLed && slices.Contains(started, m) || (isStandby || isMember) && status.Founding != [16]byte{} && !isRetired {
			s.fail("the old node %d has led (%v), or goes on: %v. %s", m.number, m.hasLed, p.node.Err(), status.Waiting)
		}
		p.cutPower()
		if !isRetired {
			continue
		}
		s.counts.Retirements++
		if _, err := s.tryBoot(m); !errors.Is(err, node.ErrRemoved) {
			s.fail("the retired node %d starts again: %v", m.number, cmp.Or(err, errors.New("no error")))
		}
	}
	s.writer.writeSome(2)
	s.check()
}
