package admin

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
)

// tierState sums up what the bucket has of a topic.
type tierState struct {
	Tiered                  bool // the topic uses tiered storage, or the bucket has some of its segments
	TierBytes, BacklogBytes int64
	TierUnknown             bool // the sums lack a partition
}

func (t *tierState) add(p oncelog.PartitionTier) {
	t.Tiered, t.TierUnknown = t.Tiered || p.Segments > 0, t.TierUnknown || p.Err != nil
	t.TierBytes, t.BacklogBytes = t.TierBytes+p.Bytes, t.BacklogBytes+p.BacklogBytes
}

// TierText returns the size of a topic in the bucket.
func (t topicState) TierText() string {
	return sumText(ui.SizeText, t.TierBytes, !t.TierUnknown && t.Unreadable == 0)
}

// BacklogText returns the upload backlog of a topic.
func (t topicState) BacklogText() string {
	return sumText(ui.SizeText, t.BacklogBytes, !t.TierUnknown && t.Unreadable == 0)
}

// UsesTier reports whether the store has a bucket, or lacks the one that it needs.
func (c *counters) UsesTier() bool { return c.Store.Tier.Enabled || c.Store.Tier.Err != nil }

// tier adds the metrics of tiered storage.
func (e exposition) tier(s *survey) {
	if !s.UsesTier() {
		return
	}
	m := &s.Store.Tier
	e.number("oncelog_tier_bytes", gauge, "Size of the segments in the bucket.", float64(m.Bytes))
	e.number("oncelog_tier_segments", gauge, "Segments in the bucket.", float64(m.Segments))
	e.number("oncelog_tier_backlog_bytes", gauge, "Size of the sealed segments that wait for their upload.", float64(m.BacklogBytes))
	e.number("oncelog_tier_backlog_segments", gauge, "Sealed segments that wait for their upload.", float64(m.BacklogSegments))
	e.number("oncelog_tier_uploads_total", counter, "Uploaded segments.", float64(m.Uploads))
	e.number("oncelog_tier_uploaded_bytes_total", counter, "Bytes of uploaded segments.", float64(m.UploadedBytes))
	e.number("oncelog_tier_deleted_objects_total", counter, "Objects that were deleted from the bucket.", float64(m.DeletedObjects))
	e.number("oncelog_tier_errors_total", counter, "Failed attempts to upload, to delete or to write a restore point.", float64(m.Errors))
	e.number("oncelog_tier_failing", gauge, "1 while uploads, deletions or restore points fail, or the broker lacks the right bucket.", oneIf(m.Err != nil))
	e.number("oncelog_tier_read_bytes_total", counter, "Bytes of batches that consumers have read from the bucket.", float64(m.ReadBytes))
	e.number("oncelog_tier_read_errors_total", counter, "Reads from the bucket that have failed.", float64(m.ReadErrors))
	e.number("oncelog_tier_cache_bytes", gauge, "Memory in use for records from the bucket.", float64(m.CacheBytes))
	if !s.Follows() {
		e.number("oncelog_tier_other_stores", gauge,
			"Other stores under the same prefix, such as restored copies and lost originals. What they need is not deleted.", float64(m.OtherStores))
	}
	if !m.Compared.IsZero() {
		e.number("oncelog_tier_missing_segments", gauge,
			"Segments whose objects the bucket has lost. The leader exports it once it has listed the bucket.", float64(m.MissingSegments))
		e.number("oncelog_tier_unused_segments", gauge,
			"Segments in the bucket that no partition serves, although nobody has deleted their records. They are kept.", float64(m.UnusedSegments))
	}
	e.restorePoints(&m.RestorePoints, s.At)

	size := e.family("oncelog_tier_topic_bytes", gauge, "Size of the segments of a topic in the bucket.", "topic")
	backlog := e.family("oncelog_tier_topic_backlog_bytes", gauge, "Size of the sealed segments of a topic that wait for their upload.", "topic")
	for _, t := range head(s.Topics, topicSeriesMax).Rows {
		if t.Tiered && !t.TierUnknown {
			size(float64(t.TierBytes), t.Name)
			backlog(float64(t.BacklogBytes), t.Name)
		}
	}
}

func (e exposition) restorePoints(m *oncelog.RestorePointMetrics, now time.Time) {
	e.number("oncelog_tier_restore_points_enabled", gauge, "1 if this broker writes restore points. In a cluster only the leader does.", oneIf(m.Enabled))
	e.number("oncelog_tier_restore_points_total", counter, "Restore points that this broker has written.", float64(m.Written))
	if m.Enabled && !m.Newest.IsZero() {
		e.number("oncelog_tier_restore_point_age_seconds", gauge,
			"Age of the newest restore point. It grows on an idle store, so alert on the lag instead.", max(now.Sub(m.Newest).Seconds(), 0))
	}
	if m.Enabled && !m.Current.IsZero() {
		e.number("oncelog_tier_restore_point_lag_seconds", gauge,
			"Time since the newest restore point was known to have all data. A restore loses at most the changes of this time.",
			max(now.Sub(m.Current).Seconds(), 0))
	}
}

// restorePointLate is the lag from which restore points are a finding, as in the alert OncelogRestorePointOld.
const restorePointLate = 15 * time.Minute

// addTier adds what is wrong with tiered storage.
func (l *findingList) addTier(m *oncelog.TierMetrics, now time.Time, inCluster bool) {
	if m.Err != nil {
		l.add(true, finding{levelWarning, "The bucket cannot be used",
			text.Plain(m.Err) + ". Segments stay on the disk until they are uploaded.", "bucket"})
	}
	l.add(m.MissingSegments > 0, finding{levelWarning, "Segments are missing in the bucket",
		fmt.Sprintf("The bucket has lost %d of the uploaded segments, and the log names them. Put their objects back from an older version "+
			"or a copy of the bucket, or give up their records with 'oncelog topic trim'.", m.MissingSegments), "bucket"})
	remedy := "Put back the topic that is lost, or stop the broker and run 'oncelog repair' with --tier."
	if inCluster { // The command repair refuses the directory of a node.
		remedy = "The log names them, and docs/how-to/troubleshoot.md explains what to do when the disk loses data."
	}
	l.add(m.UnusedSegments > 0, finding{levelWarning, "The bucket has segments that no partition serves",
		fmt.Sprintf("They may have the only copy of records, so all %d are kept. %s", m.UnusedSegments, remedy), "bucket"})
	points := &m.RestorePoints
	lag := now.Sub(points.Current)
	l.add(points.Enabled && !points.Current.IsZero() && lag > restorePointLate, finding{levelWarning, "The newest restore point is old",
		fmt.Sprintf("A restore from the bucket may lose the changes of the last %s.", ageText(lag)), "bucket"})
}

// RestorePoint describes the newest restore point.
func (v *frontView) RestorePoint() string {
	switch m := &v.Store.Tier.RestorePoints; {
	case v.Follows():
		return "see the leader"
	case !m.Enabled:
		return "not written"
	case m.Newest.IsZero():
		return "none since startup"
	default:
		return ageText(v.At.Sub(m.Newest)) + " old"
	}
}
