package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// NewProduceCommand returns the command produce.
func NewProduceCommand() *cobra.Command {
	p := &producing{}
	var headers []string
	var codec string
	cmd := &cobra.Command{
		Use:     "produce [FILE] --server HOST:PORT --topic T",
		Short:   "Send lines as records to a broker",
		Long:    produceHelp,
		Example: produceExamples,
		Args:    ui.Usage(cobra.MaximumNArgs(1)),
	}
	p.Bind(cmd, func(ctx context.Context, args []string) error {
		options, err := p.parse(headers, codec, cmd.Flags().Changed("partition"))
		if err != nil {
			return ui.UsageError(cmd, err)
		}
		in := cmd.InOrStdin()
		if len(args) == 1 && args[0] != "-" {
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			in = f
		}
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		if p.client, err = p.broker.Connect(ctx, options...); err != nil {
			return err
		}
		defer p.client.Close()
		return p.run(ctx, in)
	})
	p.broker.Add(cmd)
	cmd.Flags().StringVar(&p.topic, "topic", "", "topic (required)")
	p.broker.CompleteFlag(cmd, "topic", Topics)
	cmd.Flags().Int32Var(&p.partition, "partition", 0, "only this partition (default by key)")
	cmd.Flags().StringVarP(&p.separator, "key-separator", "K", "", `what comes before this text in a line is the key; \t is a tab`)
	cmd.Flags().StringArrayVarP(&headers, "header", "H", nil, "add a header `NAME=VALUE` to every record; can be repeated")
	cmd.Flags().BoolVarP(&p.emptyIsNull, "empty-is-null", "Z", false, "send an empty key or value as null; a null value deletes its key from a compacted topic")
	p.batchBytes = 1_000_000
	cmd.Flags().Var(ui.IntSizeFlag{Size: &p.batchBytes}, "batch-bytes", "maximum size of a batch, and so of a line; at most max.message.bytes of the topic")
	cmd.Flags().StringVar(&codec, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	cmd.Flags().StringVar(&p.transactionalID, "transactional-id", "", "send all lines in one transaction with this id")
	return cmd
}

// producing is one run of produce.
type producing struct {
	ui.Session
	broker          Flags
	client          *kgo.Client
	topic           string
	partition       int32
	separator       string
	emptyIsNull     bool
	batchBytes      int
	lineBytesMax    int // of a line that fits into a batch
	headers         []kgo.RecordHeader
	transactionalID string

	commits      commitAttempts
	loneCR       atomic.Int64 // the first line with a CR that does not end it; 0: none
	sent, stored int64        // records
	bytes        int64        // of the keys and values that are stored
}

// Limits of produce.
const (
	batchOverhead      = 128 // of a batch with one record, without its headers
	headerOverhead     = 10
	interruptDelay     = 50 * time.Millisecond
	unansweredMax      = 10_000 // records
	unansweredBytesMax = 32 << 20
	transactionTimeout = 10 * time.Minute
)

// Compressions has the codecs of a client by Kafka's names.
var Compressions = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// parse checks the flags, and returns the options of the client.
func (p *producing) parse(headers []string, codec string, onePartition bool) ([]kgo.Opt, error) {
	compression, known := Compressions[strings.ToLower(codec)]
	switch {
	case p.topic == "":
		return nil, errors.New("produce needs --topic")
	case topic.CheckName(p.topic) != nil:
		return nil, fmt.Errorf("--topic: %w", topic.CheckName(p.topic))
	case p.partition < 0:
		return nil, fmt.Errorf("--partition %d: partitions are counted from 0", p.partition)
	case !known:
		return nil, fmt.Errorf("--compression %q: want none, gzip, snappy, lz4 or zstd", codec)
	}
	p.separator = strings.ReplaceAll(p.separator, `\t`, "\t")
	p.lineBytesMax = p.batchBytes - batchOverhead
	for _, h := range headers {
		p.lineBytesMax -= len(h) + headerOverhead
		name, value, found := strings.Cut(h, "=")
		if !found {
			return nil, fmt.Errorf("--header %q: want NAME=VALUE", h)
		}
		p.headers = append(p.headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	if p.lineBytesMax <= 0 {
		return nil, fmt.Errorf("--batch-bytes %d leaves no room for a line", p.batchBytes)
	}
	// The client counts a record until its callback has returned, so its limit is larger than ours.
	options := []kgo.Opt{kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(compression), kgo.MaxBufferedRecords(2 * unansweredMax),
		kgo.ProducerBatchMaxBytes(int32(p.batchBytes)), kgo.StopProducerOnDataLossDetected()}
	if onePartition {
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	if p.transactionalID != "" {
		options = append(options, kgo.TransactionalID(p.transactionalID), kgo.TransactionTimeout(transactionTimeout),
			kgo.WithHooks(&p.commits))
	}
	return options, nil
}

// run sends the lines, and prints how many are stored.
func (p *producing) run(ctx context.Context, in io.Reader) (err error) {
	if p.transactionalID != "" {
		err = p.transact(ctx, in)
	} else if err = p.sendAll(ctx, in); err != nil {
		err = fmt.Errorf("%w\nRecords sent: %d, acknowledged: %d", err, p.sent, p.stored)
	}
	p.Progress.Done()
	if line := p.loneCR.Load(); line > 0 {
		ui.Note(p.Stderr, `line %d has a CR without an LF, which does not end a record; `+
			`if the lines end in CR alone, convert the input with tr '\r' '\n'`, line)
	}
	if err != nil {
		return err
	}
	p.Out.Begin("produced")
	p.Out.String("topic", p.topic)
	p.Out.Int("records", p.stored)
	p.Out.Size("bytes", p.bytes)
	p.Out.End()
	return p.Out.Flush()
}

// transact sends the lines in one transaction.
func (p *producing) transact(ctx context.Context, in io.Reader) error {
	err := p.broker.Within(ctx, func(ctx context.Context) error {
		if _, _, err := p.client.ProducerID(ctx); err != nil {
			return err
		}
		return p.client.BeginTransaction()
	})
	if err != nil {
		return fmt.Errorf("begin the transaction: %w", err)
	}
	failed := p.sendAll(ctx, in)
	// Ctrl-C also ends the program that writes the input, and that can be noticed first.
	if time.Sleep(interruptDelay); failed == nil && ctx.Err() != nil {
		failed = errors.New("stopped")
	}
	err = p.broker.Within(context.WithoutCancel(ctx), func(ctx context.Context) error {
		if err := p.client.AbortBufferedRecords(ctx); err != nil { // there are some only after a failure
			return err
		}
		return p.client.EndTransaction(ctx, failed == nil)
	})
	switch {
	case failed != nil && err != nil:
		return fmt.Errorf("%w\nNothing is committed. The next producer with this id aborts the transaction, which failed now: %w", failed, err)
	case failed != nil:
		return fmt.Errorf("%w\nThe transaction is aborted", failed)
	case err != nil && p.commits.refused(err):
		return fmt.Errorf("%w\nNothing is committed. The transaction has timed out or was aborted, "+
			"or the broker does not accept this producer any more", err)
	case err != nil:
		return fmt.Errorf("the transaction may or may not be committed: %w", err)
	}
	return nil
}

// commitAttempts is a hook of the client that counts its EndTxn requests.
type commitAttempts struct{ sent atomic.Int32 }

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (c *commitAttempts) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.EndTxn.Int16() {
		c.sent.Add(1)
	}
}

// refused reports whether the error of a commit proves that the transaction is not committed. The
// refusal of a repeated request proves nothing, because an earlier one may have succeeded.
func (c *commitAttempts) refused(err error) bool {
	refusals := []error{
		kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.InvalidTxnState,
		kerr.TransactionAbortable, kerr.TransactionalIDAuthorizationFailed, kerr.OperationNotAttempted,
	}
	return c.sent.Load() <= 1 && slices.ContainsFunc(refusals, func(e error) bool { return errors.Is(err, e) })
}

// sendAll sends lines until their end or the first error, and waits for the answers.
func (p *producing) sendAll(ctx context.Context, in io.Reader) (err error) {
	type answer struct {
		line, bytes int64
		err         error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	records, answers, ended := make(chan numbered), make(chan answer, unansweredMax), make(chan error, 1)
	go func() { ended <- p.read(ctx, in, records) }() // ends with the input, or at the next line after ctx
	timer := time.NewTimer(p.broker.Timeout)
	defer timer.Stop()
	var unanswered, unansweredBytes int64
	for reading := true; reading || unanswered > 0; {
		next := records
		if !reading || unanswered >= unansweredMax || unansweredBytes >= unansweredBytesMax {
			next = nil
		}
		select {
		case r := <-next:
			if p.sent++; unanswered == 0 {
				timer.Reset(p.broker.Timeout)
			}
			line, size := r.line, int64(len(r.Key)+len(r.Value))
			unanswered, unansweredBytes = unanswered+1, unansweredBytes+size
			p.client.Produce(ctx, r.Record, func(_ *kgo.Record, err error) { answers <- answer{line, size, err} })
		case a := <-answers:
			timer.Reset(p.broker.Timeout)
			unanswered, unansweredBytes = unanswered-1, unansweredBytes-a.bytes
			if a.err == nil {
				p.stored, p.bytes = p.stored+1, p.bytes+a.bytes
				p.Progress.Add(p.topic, a.bytes)
			} else if err == nil {
				reading, err = false, fmt.Errorf("line %d is not stored, later ones may be: %w", a.line, p.explain(a.err))
			}
		case e := <-ended:
			reading, err = false, errors.Join(err, e)
		case <-timer.C:
			if unanswered > 0 {
				return errors.Join(err, p.broker.TimedOut())
			}
		case <-ctx.Done():
			return errors.Join(err, errors.New("stopped"))
		}
	}
	return err
}

// explain returns the error for a record that the broker has not stored.
func (p *producing) explain(err error) error {
	var chosen, count int // The client library has no type for this error.
	if n, _ := fmt.Sscanf(err.Error(), "invalid record partitioning choice of %d from %d", &chosen, &count); n == 2 {
		return fmt.Errorf("topic %q has no partition %d: --partition takes 0 to %d", p.topic, chosen, count-1)
	}
	err = p.broker.Explain(err)
	// These are the words of oncelog and of Kafka.
	lacksKey := strings.Contains(err.Error(), "null key") || strings.Contains(err.Error(), "without key")
	if !lacksKey || !errors.Is(err, kerr.InvalidRecord) {
		return topicError(p.topic, err, "")
	}
	remedy := "write each line as KEY:VALUE, and add -K :"
	if p.separator != "" {
		remedy = "give each line a key, because -Z sends an empty one as null"
	}
	return topicError(p.topic, err, "it is compacted, and takes no null key (INVALID_RECORD): "+remedy)
}

// numbered is a record with the number of its line.
type numbered struct {
	*kgo.Record
	line int64
}

// read sends a record for each line. With a separator it skips blank lines.
func (p *producing) read(ctx context.Context, in io.Reader, records chan<- numbered) error {
	lines, n := bufio.NewScanner(in), int64(1)
	lines.Buffer(make([]byte, min(64<<10, p.lineBytesMax)), p.lineBytesMax)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		// This also sees the start of a line that turns out to be too long.
		line, _, _ := bytes.Cut(data, []byte("\n"))
		if at := bytes.IndexByte(line, '\r'); at >= 0 && at < len(line)-1 && !text.HasMark(line) {
			p.loneCR.CompareAndSwap(0, n)
		}
		return bufio.ScanLines(data, atEOF)
	})
	for ; lines.Scan() && lines.Err() == nil; n++ { // after an error the line is incomplete
		r := &kgo.Record{Topic: p.topic, Partition: p.partition, Headers: p.headers, Value: bytes.Clone(lines.Bytes())}
		if n == 1 {
			if r.Value = bytes.TrimPrefix(r.Value, []byte("\ufeff")); text.HasMark(r.Value) {
				return errors.New("the input is in UTF-16; convert it: iconv -f UTF-16 -t UTF-8")
			}
		}
		if p.separator != "" {
			key, value, found := bytes.Cut(r.Value, []byte(p.separator))
			if !found && len(bytes.TrimSpace(key)) == 0 {
				continue
			}
			if r.Key, r.Value = key, value; !found {
				return fmt.Errorf("line %d has no %q between key and value", n, p.separator)
			}
		}
		if p.emptyIsNull {
			r.Key, r.Value = orNull(r.Key), orNull(r.Value)
		}
		select {
		case records <- numbered{r, n}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("line %d does not fit into a batch of %d bytes (--batch-bytes)", n, p.batchBytes)
	}
	return lines.Err()
}

// orNull returns nil for empty bytes.
func orNull(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return b
}
