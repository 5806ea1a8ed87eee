package serve

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/bucketurl"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier/points"
)

const (
	tierProperty     = "oncelog.tier"
	endpointProperty = "oncelog.tier.endpoint"
)

// tierRows returns the properties of tiered storage. The first one decides whether the others apply.
func (s *serving) tierRows() []property {
	const ms = time.Millisecond
	o := &s.options.Store.Tier
	return []property{
		{tierProperty, s.setTier},
		{endpointProperty, s.withTier(s.setEndpoint)},
		{"remote.log.storage.system.enable", s.checkTierSwitch},
		{"remote.log.manager.task.interval.ms", s.withTier(duration(1, ms, &o.Interval))},
		{"remote.log.manager.copy.max.bytes.per.second", s.withTier(func(v settings.Value) {
			if n, _ := v.Number(1); n < unlimited { // Kafka's default is the largest number.
				o.UploadBytesPerSecond = n
			}
		})},
		{"oncelog.tier.checkpoint.interval.ms", func(v settings.Value) {
			if o.RestorePointInterval = -1; v.Text != "-1" { // -1 also says that a broker without a bucket needs none
				s.withTier(duration(1, ms, &o.RestorePointInterval))(v)
			}
		}},
		{"oncelog.tier.checkpoint.retention.ms", s.withTier(duration(1, ms, &o.RestorePointRetention))},
		{pointBufferProperty, s.withTier(size(points.BufferBytesMin, points.BufferBytesMax, &o.RestorePointBufferBytes))},
		{"oncelog.tier.delete.delay.ms", s.withTier(duration(1, ms, &o.DeleteDelay))},
		{"oncelog.tier.accept.incomplete", s.withTier(boolean(&o.AcceptIncomplete))},
		{"oncelog.tier.cache.bytes", s.withTier(func(v settings.Value) { o.CacheBytes, _ = v.Number(8 << 20) })},
		{"oncelog.tier.read.timeout.ms", s.withTier(duration(1, ms, &o.ReadTimeout))},
	}
}

func (s *serving) setTier(v settings.Value) {
	s.tier.URL = v.Text
	if err := s.tier.Validate(); err != nil {
		v.Refuse("is not possible: %v", err)
	}
}

func (s *serving) setEndpoint(v settings.Value) {
	if s.tier.Validate() != nil { // setTier has reported it
		return
	}
	s.tier.Endpoint = v.Text
	if err := s.tier.Validate(); err != nil {
		v.Refuse("is not possible: %v", err)
	}
}

// withTier applies a property only if there is a bucket. Without one, Kafka's properties have no effect, and
// oncelog's own are refused.
func (s *serving) withTier(apply func(settings.Value)) func(settings.Value) {
	return func(v settings.Value) {
		switch {
		case s.tier.URL != "":
			apply(v)
		case strings.HasPrefix(v.Name, tierProperty):
			v.Refuse("needs a bucket: add --tier")
		default:
			s.ignored = append(s.ignored, v.Title())
		}
	}
}

// checkTierSwitch checks that Kafka's switch for tiered storage agrees with --tier.
func (s *serving) checkTierSwitch(v settings.Value) {
	if s.tier.URL == "" && strings.EqualFold(v.Text, "true") {
		v.Warn("has no effect: Kafka's plugins for remote storage are not supported, so name a bucket with --tier")
	} else if s.tier.URL != "" && v.Choice("true", "false") == "false" {
		v.Refuse("is false, and --tier names a bucket: remove one of them")
	}
}

// checkTierDir refuses a bucket that would be lost together with the data directory.
func (s *serving) checkTierDir(v settings.Value) {
	data, err := filepath.Abs(s.dir)
	if dir := s.tier.Dir(); err == nil && s.dir != "" && dir != "" && (contains(data, dir) || contains(dir, data)) {
		v.Refuse("overlaps the data directory: choose a directory on another disk")
	}
}

func contains(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// Time limits for the check of the bucket before the first startup with it, and for the check after each startup.
const (
	probeMax     = 5 * time.Second
	tierCheckMax = time.Minute
)

// connectTier gives the store its bucket, if it has one. Wrong credentials or a wrong bucket are an error only as
// long as the directory has not used a bucket. After that, a broker must be able to restart during any outage.
func (s *serving) connectTier(ctx context.Context, dir string) error {
	if s.tier.URL == "" {
		return nil
	}
	_, err := os.Stat(filepath.Join(dir, storage.TierState+"-0"))
	first := errors.Is(err, fs.ErrNotExist)
	if first {
		if err := s.tier.CreateDir(); err != nil {
			return fmt.Errorf("cannot use the bucket: %w", err)
		}
	}
	b, err := s.tier.Connect(ctx)
	if err == nil && first {
		ctx, cancel := context.WithTimeout(ctx, probeMax)
		defer cancel()
		if probed := bucketurl.Probe(ctx, b); bucketurl.IsMistake(probed) {
			err = probed
		}
	}
	if err != nil {
		return fmt.Errorf("cannot use the bucket: %w", err)
	}
	s.options.Store.Tier.Bucket = b
	return nil
}

// checkTier logs whether the bucket works, without delaying the startup. The result ends the check.
func (s *serving) checkTier(ctx context.Context, b *broker.Broker, logger *slog.Logger) (stop func()) {
	if s.tier.URL == "" {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, tierCheckMax)
	var check sync.WaitGroup
	check.Go(func() {
		switch err := b.Store().CheckTier(ctx); {
		case err == nil:
			logger.Info("the bucket works", "bucket", s.tier.URL)
		case errors.Is(ctx.Err(), context.Canceled), errors.Is(err, oncelog.ErrClosed): // The broker stops, or its role has changed.
		default:
			logger.Error("the bucket cannot be used: uploads and reads of tiered records wait until it works",
				"bucket", s.tier.URL, "error", err)
		}
	})
	return func() {
		cancel()
		check.Wait()
	}
}

var tierProperties = []Description{
	{tierProperty, "string", "", "Bucket for [tiered storage](../how-to/tiering.md) and restore points: `s3://BUCKET/PREFIX` or `file:///PATH`.", ""},
	{endpointProperty, "string", "", "URL of the S3 server, if it is not Amazon S3.", ""},
	{"remote.log.storage.system.enable", "boolean", "", "It may be left out. False is refused together with `oncelog.tier`.",
		"`oncelog.tier` enables tiered storage, and Kafka's plugins are not supported."},
	{"remote.log.manager.task.interval.ms", "integer", "30000", "How often uploads start, and how often retention is applied to tiered topics.", ""},
	{"remote.log.manager.copy.max.bytes.per.second", "integer", "", "Rate limit for the uploads of segments and restore points. By default there is none.",
		"It cannot be changed while the broker runs."},
	{"oncelog.tier.checkpoint.interval.ms", "integer", "60000", "How often a restore point is written, if the store has changed. -1 means never, and ends the warning of a store that no longer has its bucket.", ""},
	{"oncelog.tier.checkpoint.retention.ms", "integer", "86400000", "How long earlier restore points are kept. The newest one is always kept.", ""},
	{pointBufferProperty, "integer", "83886080", "Memory for the records of a restore point on their way to the bucket, from 16 MiB to 80 MiB. " +
		"With less, the uploads shrink from 16 MiB to 8 MiB each, and then fewer run at once." + shrinks, ""},
	{"oncelog.tier.delete.delay.ms", "integer", "86400000", "How long an object stays in the bucket after it is no longer needed, and how often the bucket is searched for missing objects.", ""},
	{"oncelog.tier.accept.incomplete", "boolean", "false",
		"Continues with an empty bucket or an old copy of the store's own. Set it for one start, [after the bucket was lost](failures.md#the-bucket-is-lost).", ""},
	{"oncelog.tier.cache.bytes", "integer", "134217728", "Memory for records that are read from the bucket. The minimum is 8 MiB." + shrinks, ""},
	{"oncelog.tier.read.timeout.ms", "integer", "30000", "Time after which a read from the bucket fails, so that the client retries.", ""},
}
