package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// A record is archived together with its dead letter, in three durable steps:
//
//  1. The state log gets the end of the dead-letter partition, as the place of the letters.
//  2. The letters are appended.
//  3. The state log gets the records as archived, and no place.
//
// A job that finds a place, after a crash or an error, first archives the records whose letters are there.
// So each record gets exactly one letter, and the dead-letter topic has no markers or aborted records.

const (
	lettersMax  = 1000 // in one batch
	lettersRest = 1000 // ms after an error before the background tries again
	// largeLetterBytesMax limits a letter that exceeds the batch size of its topic. A cluster replicates no larger batch.
	largeLetterBytesMax = 64 << 20
)

// The headers of a letter, in Kafka's order, and its messages.
const (
	headerPrefix    = "__dlq.errors."
	headerTopic     = "__dlq.errors.topic"
	headerPartition = "__dlq.errors.partition"
	headerOffset    = "__dlq.errors.offset"
	headerGroup     = "__dlq.errors.group"
	headerCount     = "__dlq.errors.delivery.count"
	headerMessage   = "__dlq.errors.message"
	headerFailure   = "__dlq.errors.handler.error" // not one of Kafka's
)

var letterMessages = map[delivery.Cause]string{
	delivery.CauseRejected:  "Offset rejected by client.",
	delivery.CauseExhausted: "Offset delivery count exceeded the threshold.",
}

// WriteLetters writes the dead letters that are waiting, and archives their records. The background does
// that too, a little later.
func (p *Partition) WriteLetters(ctx context.Context) error {
	p.mu.Lock()
	waiting := p.window.HasLetters()
	p.mu.Unlock()
	if !waiting {
		return nil
	}
	if err := p.letterTurn.Lock(ctx); err != nil {
		return err
	}
	// The work goes on if ctx ends. An append that was left behind could follow the search for its letters.
	_, err := wait.Run(ctx, func() error {
		defer p.letterTurn.Unlock()
		return p.writeLettersInTurn(p.c.term)
	})
	return err
}

// tendLetters is WriteLetters for the background.
func (p *Partition) tendLetters(ctx context.Context) {
	if p.letterTurn.Lock(ctx) != nil {
		return
	}
	defer p.letterTurn.Unlock()
	if p.c.o.Clock.Lived() < p.letterRest {
		return
	}
	err := p.writeLettersInTurn(ctx)
	if err == nil {
		p.letterRest = 0
		return
	}
	if p.letterRest == 0 {
		p.c.report(ctx, p.shard.name, fmt.Errorf("write dead letters of group %q: %w", p.key.Group, err))
	}
	p.letterRest = p.c.o.Clock.Lived() + lettersRest
}

func (p *Partition) writeLettersInTurn(ctx context.Context) error {
	for {
		if err := p.lock(); err != nil {
			return err
		}
		var letters []delivery.Letter
		if p.configured && p.window.HasLetters() {
			letters = p.window.Letters(&p.rules, lettersMax)
		}
		config, place := p.config, p.letters
		p.unlock()
		if len(letters) == 0 && place == (staterecord.Letters{}) {
			return nil
		}
		data, err := p.dataLog()
		if err != nil {
			return err
		}
		job := letterJob{p: p, config: config, data: data}
		if place != (staterecord.Letters{}) {
			err = job.recover(ctx, place)
		} else {
			err = job.write(ctx, letters)
		}
		if err != nil {
			return err
		}
	}
}

// letterJob writes one batch of letters.
type letterJob struct {
	p      *Partition
	config Config
	data   *log.Log
}

// write writes the first letters, as many as fit into a batch, and archives their records.
func (j *letterJob) write(ctx context.Context, letters []delivery.Letter) error {
	c := j.p.c
	target, id, err := j.target(ctx)
	if errors.Is(err, ErrDeadLetterTopic) {
		return j.giveUp(ctx, letters, err)
	} else if err != nil {
		return err
	}
	w := statetopic.NewWriter()
	defer w.Release()
	b, err := j.build(ctx, w, letters, target)
	if err != nil {
		return err
	}
	letters = letters[:b.RecordCount()]
	place := staterecord.Letters{Topic: id, Index: target.Partition().Index, From: target.Frontiers().HighWatermark}
	if _, err := j.record(ctx, nil, place); err != nil {
		return err
	}
	built := owner.BuiltOfAnySize()
	if j.config.lettersOfQueue { // A letter that is larger than a segment gets one of its own.
		built = owner.Accepted()
	}
	// The letters must not be lost where the archiving survives.
	if err := c.o.Store.Append(ctx, target.Partition(), b, j.p.shard.log.Config().Durability, built); err != nil {
		isRefused := errors.Is(err, batch.ErrInvalidRecord) || errors.Is(err, batch.ErrTooLarge) || errors.Is(err, log.ErrBatchTooLarge)
		if isRefused && !j.config.lettersOfQueue {
			return j.giveUp(ctx, letters, fmt.Errorf("%w: %w", ErrDeadLetterTopic, err))
		}
		return err
	}
	n, err := j.record(ctx, letters, staterecord.Letters{})
	c.count(func(s *Stats) { s.DeadLetters += n })
	return err
}

// target returns the partition for the letters. After an ErrDeadLetterTopic they are given up, as in Kafka. Those of a
// queue may become the only copies of their jobs, so they never get that error, and wait instead.
func (j *letterJob) target(ctx context.Context) (*log.Log, storage.TopicID, error) {
	if !j.config.lettersOfQueue {
		return j.targetOfPolicy(ctx, j.config.DeadLetterTopic)
	}
	l, id, err := j.targetOfQueue(ctx)
	if err != nil {
		err = fmt.Errorf("the dead letters wait for their topic: %w", err)
	}
	return l, id, err
}

// targetOfPolicy returns the partition of a topic that a broker's configuration names.
func (j *letterJob) targetOfPolicy(ctx context.Context, name string) (*log.Log, storage.TopicID, error) {
	if name == "" || (topic.Partition{Topic: name}).Internal() {
		return nil, storage.TopicID{}, fmt.Errorf("%w: the group's configuration names none, or an internal topic", ErrDeadLetterTopic)
	}
	if policy := j.p.c.policy.Load(); policy != nil && policy.DeadLetters != nil {
		if err := policy.DeadLetters(ctx, j.p.key.Group, name); err != nil {
			return nil, storage.TopicID{}, err
		}
	}
	l, id, err := j.partitionOf(name)
	if errors.Is(err, topic.ErrUnknownPartition) {
		err = fmt.Errorf("%w: %w", ErrDeadLetterTopic, err)
	}
	return l, id, err
}

// targetOfQueue returns the partition of the topic that a queue has named. If it has named none, that is the topic of
// the broker's configuration if this keeps all letters, and otherwise the default.
func (j *letterJob) targetOfQueue(ctx context.Context) (*log.Log, storage.TopicID, error) {
	c, name := j.p.c, j.config.DeadLetterTopic
	if !j.config.lettersByDefault {
		return j.partitionOf(name)
	}
	if policy := c.policy.Load(); policy != nil && policy.Config != nil {
		configured := policy.Config(j.p.key.Group).DeadLetterTopic
		l, id, err := j.targetOfPolicy(ctx, configured)
		isUnfit := errors.Is(err, ErrDeadLetterTopic) || configured == j.p.topic || (err == nil && l.Config().Compact)
		if !isUnfit {
			return l, id, err
		}
	}
	if err := c.o.Store.CreateLetterTopic(ctx, j.p.topic); err != nil {
		return nil, storage.TopicID{}, err
	}
	return j.partitionOf(name)
}

// partitionOf returns the partition of a topic that gets the letters of the share partition.
func (j *letterJob) partitionOf(name string) (*log.Log, storage.TopicID, error) {
	t, found := j.p.c.o.Catalog.Topic(name)
	if !found {
		return nil, t.ID, fmt.Errorf("%w: there is no topic %q; create it", topic.ErrUnknownPartition, name)
	}
	l, err := j.p.c.dataLog(Key{Topic: t.ID, Index: j.p.key.Index % int32(max(t.Total, 1))})
	return l, t.ID, err
}

// build returns a batch for target with the first letters. A letter whose record is gone or does not fit has only
// Kafka's headers, but a queue's large letter gets a batch of its own. A compacted topic refuses a batch in which a
// key is missing, so such letters are kept from the others.
func (j *letterJob) build(ctx context.Context, w *statetopic.Writer, letters []delivery.Letter, target *log.Log) (_ batch.Batch, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err) // The records of a large batch may be in a temporary file.

	const overhead = 80       // of a record and its seven headers, at most
	const headerOverhead = 10 // of any other header
	source := sourceReader{store: j.p.c.o.Store, name: j.data.Partition()}
	defer source.close()
	w.Reset(batch.Plain)
	now, config := j.p.c.o.Now().UnixMilli(), target.Config()
	bytesMax, keyless := config.BatchMost(), false
	for _, l := range letters {
		headers := j.headers(l)
		size := overhead + bytesOf(headers)
		var value []byte
		key := j.keyOf(l, nil, config.Compact)
		if j.config.DeadLetterCopy {
			r, err := source.at(ctx, l.Offset)
			if err != nil {
				return nil, err
			}
			if r != nil {
				own, ownKey := j.headersOf(r), j.keyOf(l, r.Key, config.Compact)
				bare, more := batch.HeaderSize+size+len(ownKey)+len(r.Value), bytesOf(own)+len(own)*headerOverhead
				switch {
				case bare+more <= bytesMax:
					key, value = ownKey, r.Value
					headers, size = append(own, headers...), size+more
				case j.config.lettersOfQueue && w.Count() > 0:
					return w.Finish()
				case j.config.lettersOfQueue:
					if b := buildLarge(now, ownKey, r.Value, append(own, headers...), config); b != nil {
						return b, nil
					}
					fallthrough
				default:
					if bare <= bytesMax {
						key, value = ownKey, r.Value
					}
				}
			}
		}
		if w.Count() > 0 && (w.Len()+size+len(key)+len(value) > bytesMax || config.Compact && keyless != (key == nil)) {
			break
		}
		keyless = key == nil
		w.Add(now, key, value, headers...)
	}
	return w.Finish()
}

// keyOf returns the key of a letter, given that of its record. A compacted topic refuses a letter without a key, so
// a queue uses the record's position instead.
func (j *letterJob) keyOf(l delivery.Letter, key []byte, compacted bool) []byte {
	if key == nil && compacted && j.config.lettersOfQueue {
		return fmt.Appendf(nil, "%s@%d", j.data.Partition(), l.Offset)
	}
	return key
}

// buildLarge returns a compressed batch with one letter, or nil if it is too large even so. The batch may
// exceed the topic's limit for clients: the job's own topic has accepted the job, perhaps with a higher
// limit or a better compression, and without the letter's headers.
func buildLarge(now int64, key, value []byte, headers []batch.RecordHeader, config log.Config) batch.Batch {
	var w batch.Builder
	options := batch.Plain
	options.Codec = batch.CodecZstd
	w.Reset(nil, options)
	w.Add(now, key, value, headers...)
	readable := w.Len() <= batch.DefaultDecompressedMax
	b, err := w.Finish()
	bytesMax := max(config.BatchMost(), largeLetterBytesMax)
	if err != nil || !readable || len(b) > bytesMax {
		return nil
	}
	return b
}

func bytesOf(headers []batch.RecordHeader) (n int) {
	for _, h := range headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// headersOf returns the headers of a record that its letter keeps. Kafka keeps none. Those of an earlier letter that
// was sent again are left out.
func (j *letterJob) headersOf(r *batch.Record) []batch.RecordHeader {
	if !j.config.lettersOfQueue {
		return nil
	}
	return slices.DeleteFunc(r.Headers.Append(nil), IsLetterHeader)
}

// IsLetterHeader reports whether a header is one of those that a dead letter adds to its record.
func IsLetterHeader(h batch.RecordHeader) bool { return strings.HasPrefix(h.Key, headerPrefix) }

// LetterHeaders returns Kafka's headers for the dead letter of a record.
func LetterHeaders(from topic.Partition, offset int64, group string, deliveries int, message string) []batch.RecordHeader {
	number := func(n int64) []byte { return strconv.AppendInt(nil, n, 10) }
	return []batch.RecordHeader{
		{Key: headerTopic, Value: []byte(from.Topic)},
		{Key: headerPartition, Value: number(int64(from.Index))},
		{Key: headerOffset, Value: number(offset)},
		{Key: headerGroup, Value: []byte(group)},
		{Key: headerCount, Value: number(int64(deliveries))},
		{Key: headerMessage, Value: []byte(message)},
	}
}

func (j *letterJob) headers(l delivery.Letter) []batch.RecordHeader {
	headers := LetterHeaders(j.data.Partition(), l.Offset, j.p.key.Group, int(l.Count), letterMessages[l.Cause])
	if text := j.p.failureOf(l.Offset); text != "" {
		headers = append(headers, batch.RecordHeader{Key: headerFailure, Value: []byte(text)})
	}
	return headers
}

// record archives the records of letters, sets the place, and returns when that is durable. n is the number of
// records that were archiving.
func (j *letterJob) record(ctx context.Context, letters []delivery.Letter, place staterecord.Letters) (n int64, err error) {
	p := j.p
	if err := p.lock(); err != nil {
		return 0, err
	}
	for _, l := range letters {
		if p.window.Archive(l.Offset) {
			n++
		}
	}
	p.pruneFailures()
	p.letters, p.needsUpdate = place, true
	p.unlock()
	return n, p.saveDurably(ctx)
}

// giveUp archives records without letters, as Kafka does. Otherwise they would stop the queue.
func (j *letterJob) giveUp(ctx context.Context, letters []delivery.Letter, cause error) error {
	n, err := j.record(ctx, letters, staterecord.Letters{})
	if c := j.p.c; n > 0 {
		c.count(func(s *Stats) { s.DeadLettersFailed += n })
		c.o.Catalog.Report(storage.Event{Kind: storage.EventDeadLettersLost, Partition: j.data.Partition(), Count: int(n),
			From: letters[0].Offset, To: letters[len(letters)-1].Offset, Err: fmt.Errorf("group %q: %w", j.p.key.Group, cause)})
	}
	return err
}

// recover archives the records whose letters are at a place, and forgets the place.
func (j *letterJob) recover(ctx context.Context, place staterecord.Letters) error {
	target, err := j.p.c.dataLog(Key{Topic: place.Topic, Index: place.Index})
	var found []delivery.Letter
	if err == nil {
		found, err = j.search(ctx, target, place.From)
	}
	if err != nil && !errors.Is(err, topic.ErrUnknownPartition) {
		return err
	}
	n, err := j.record(ctx, found, staterecord.Letters{})
	j.p.c.count(func(s *Stats) { s.DeadLetters += n })
	return err
}

// search returns the letters of the share partition that target has from an offset on. They are in one batch.
func (j *letterJob) search(ctx context.Context, target *log.Log, from int64) (found []delivery.Letter, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err) // as in build
	end := target.Frontiers().LogEnd
	if err := target.Await(ctx, end, j.p.shard.log.Config().Durability); err != nil {
		return nil, err
	}
	source := sourceReader{store: j.p.c.o.Store, name: target.Partition()}
	defer source.close()
	for from = max(from, target.Frontiers().LogStart); from < end && len(found) < lettersMax; {
		r, err := source.from(ctx, from)
		if err != nil || r == nil {
			return found, err
		}
		if offset, ours := j.offsetOf(r); ours {
			found = append(found, delivery.Letter{Offset: offset})
		}
		from = r.Offset + 1
	}
	return found, nil
}

// offsetOf returns the offset that a letter is about, if it is a letter of the share partition.
func (j *letterJob) offsetOf(r *batch.Record) (offset int64, ours bool) {
	want := map[string]string{headerTopic: j.data.Partition().Topic, headerPartition: strconv.Itoa(int(j.p.key.Index)), headerGroup: j.p.key.Group}
	err := strconv.ErrSyntax
	for name, value := range r.Headers.All() {
		if string(name) == headerOffset {
			offset, err = strconv.ParseInt(string(value), 10, 64)
		} else if want[string(name)] == string(value) {
			delete(want, string(name))
		}
	}
	return offset, err == nil && len(want) == 0
}

// sourceReader reads single records of a partition at ascending offsets.
type sourceReader struct {
	store   Store
	name    topic.Partition
	fetched *log.Fetched
	view    consumerview.View
	current *batch.Record // nil if the view has no record
}

// at returns the record at an offset, or nil if it is gone or damaged. It is valid until the next call.
func (s *sourceReader) at(ctx context.Context, offset int64) (*batch.Record, error) {
	r, err := s.from(ctx, offset)
	_, corrupt := errors.AsType[*storage.CorruptionError](err)
	_, damaged := errors.AsType[*consumerfilter.Error](err)
	if corrupt || damaged || errors.Is(err, log.ErrOffsetOutOfRange) || r != nil && r.Offset != offset {
		return nil, nil
	}
	return r, err
}

// from returns the first record at or after an offset, or nil if there is none.
func (s *sourceReader) from(ctx context.Context, offset int64) (*batch.Record, error) {
	for s.current == nil || s.current.Offset < offset {
		if s.current = nil; s.fetched != nil && s.view.Next() {
			s.current = s.view.Record()
			continue
		}
		err := s.view.Err()
		if s.fetched != nil && err == nil {
			offset = max(offset, s.view.Position)
		}
		if s.close(); err != nil {
			return nil, err
		}
		if s.fetched, err = s.store.Read(ctx, s.name, offset, log.ReadOptions{}); err != nil || s.fetched.Len() == 0 {
			s.close()
			return nil, err
		}
		s.view.Position = offset
		s.view.Reset(s.fetched)
	}
	return s.current, nil
}

func (s *sourceReader) close() {
	s.view.Close()
	if s.fetched != nil {
		s.fetched.Close()
	}
	s.fetched, s.view, s.current = nil, consumerview.View{}, nil
}
