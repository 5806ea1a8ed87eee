package clustercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

const (
	changeMax = 35 * time.Second       // a little more than a broker takes for a change
	askMax    = 5 * time.Second        // for one of several servers
	askPause  = 100 * time.Millisecond // of --wait
)

var errAlone = errors.New("the broker is no node of a cluster: it was started without --cluster, or is not oncelog. " +
	"To make it the first node of a cluster, restart it with --node 1 --cluster 1=HOST:PORT")

var errSilent = errors.New("no answer in time (--timeout)")

// find gets the status. It asks again until the time is over if a server was silent and none has answered, and with
// --wait unless all nodes are in sync.
func (o *operator) find(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, o.flags.Timeout)
	defer cancel()
	for last := error(nil); ; {
		err := o.askAll(ctx)
		if o.wait && ctx.Err() != nil && (last != nil || o.server != nil) { // the outcome of the last whole round
			return last
		}
		last = err
		asksAgain := o.wait || errors.Is(err, errSilent)
		if !asksAgain || ctx.Err() != nil || isAnswer(err) || err == nil && isSound(o.status) {
			return err
		}
		time.Sleep(askPause)
	}
}

// askAll asks one server after the other, until one knows a leader.
func (o *operator) askAll(ctx context.Context) error {
	var errs []error
	servers, answered := o.client.SeedBrokers(), false
	most := o.flags.Timeout
	if len(servers) > 1 {
		most = askMax
	}
	for _, server := range servers {
		status, err := ask(ctx, server, most)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if o.server, o.status, answered = server, status, true; status.Leader >= 0 {
			break
		}
	}
	if answered {
		return nil
	}
	if i := slices.IndexFunc(errs, isAnswer); i >= 0 {
		return errs[i]
	}
	err := fmt.Errorf("ask %s: %w\n--server takes the address of --listen of a node that runs, not the one in --cluster. "+
		"A node without a majority answers only users who need no stored password or ACL; its /health needs no user", o.flags.Servers(), errors.Join(errs...))
	return o.flags.ExplainUnanswered(err)
}

// isAnswer reports whether an error comes from a broker, so that asking again does not help.
func isAnswer(err error) bool {
	_, coded := errors.AsType[*kerr.Error](err)
	return coded || errors.Is(err, errAlone)
}

func ask(ctx context.Context, server *kgo.Broker, most time.Duration) (status cluster.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: member.MetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	req.UnknownTags.Set(member.StatusTag, nil)
	resp, err := req.RequestWith(ctx, server)
	hasTimedOut := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if err != nil && hasTimedOut {
		return status, errSilent
	}
	if err != nil {
		return status, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return status, err
	}
	err = errAlone
	resp.UnknownTags.Each(func(tag uint32, text []byte) {
		if tag == member.StatusTag {
			err = json.Unmarshal(text, &status)
		}
	})
	return status, err
}

// isSound reports whether all nodes are in sync, and serve.
func isSound(s cluster.Status) bool {
	return s.AllInSync() && s.Leader >= 0 && !slices.ContainsFunc(s.Members, func(m cluster.MemberStatus) bool {
		return !m.Alive || m.Node == s.Leader && m.State != "leader" || m.Node != s.Leader && m.State != "follower"
	})
}

// show prints the status.
func (o *operator) show(context.Context) error {
	s, w, inSync := o.status, o.Out, 0
	var now time.Time  // of the node that answers, whose clock may differ
	if s.IsStandby() { // It is not among the members.
		now = time.Now()
	}
	for _, m := range s.Members {
		if m.LastContact.After(now) {
			now = m.LastContact
		}
	}
	for _, m := range s.Members {
		heard, role := !m.LastContact.IsZero(), m.State
		if !m.Alive && m.Node != s.Node {
			role = "down"
		}
		if m.InSync {
			inSync++
		}
		w.Begin("node")
		w.Int("node", int64(m.Node))
		w.String("address", m.Address)
		w.String("role", role)
		w.Bool("voter", m.Voter)
		w.Bool("in_sync", m.InSync)
		w.OptionalInt("lag", int64(m.Lag), heard)
		w.Duration("last_contact", now.Sub(m.LastContact).Round(time.Millisecond), heard)
		w.String("version", m.Version)
		w.End()
	}
	for _, m := range s.Standbys {
		w.Begin("standby")
		w.Int("standby", int64(m.Node))
		w.String("address", m.Address)
		w.Bool("ready", m.Problem == "")
		w.Duration("lag", m.Lag.Round(time.Millisecond), m.Lag != cluster.LagUnknown)
		w.String("version", m.Version)
		w.End()
	}
	w.Begin("cluster")
	w.OptionalInt("leader", int64(s.Leader), s.Leader >= 0)
	w.Int("term", int64(s.Term))
	w.Int("level", int64(s.Level))
	w.Int("nodes", int64(len(s.Members)))
	w.Int("in_sync", int64(inSync))
	w.OptionalInt("may_fail", int64(s.Tolerates), s.Tolerates >= 0)
	w.String("summary", Summary(s))
	w.End()
	for _, text := range Problems(s) {
		w.Begin("problem")
		w.String("problem", text)
		w.End()
	}
	if !isSound(s) {
		return &ui.ExitError{Code: ui.ExitDamaged}
	}
	return nil
}

// Summary returns how many more nodes may fail, in words.
func Summary(s cluster.Status) string {
	switch {
	case s.Leader < 0:
		return "no leader with a majority"
	case s.Tolerates < 0: // nodes with damage vote and store entries, but are not in sync
		return fmt.Sprintf("node %d leads, but no majority is in sync", s.Leader)
	case s.Tolerates == 0:
		return "no more nodes may fail"
	case s.Tolerates == 1:
		return "1 more node may fail"
	}
	return fmt.Sprintf("%d more nodes may fail", s.Tolerates)
}

// Problems returns a sentence for each thing that an operator should know.
func Problems(s cluster.Status) (list []string) {
	if s.Waiting != "" {
		list = append(list, s.Waiting)
	}
	if s.Full {
		list = append(list, "records are refused, because disks are nearly full: "+
			"delete old records with 'oncelog topic trim', delete topics, or add space")
	}
	for _, m := range s.Members {
		if m.SlowCopy {
			list = append(list, node.DescribeSlowCopy(m.Node))
		}
		if m.Damaged == 1 {
			list = append(list,
				fmt.Sprintf("node %d has 1 damaged partition, which it repairs from other nodes", m.Node))
		} else if m.Damaged > 1 {
			list = append(list, fmt.Sprintf("node %d has %d damaged partitions, which it repairs from other nodes", m.Node, m.Damaged))
		}
	}
	isIntact := func(m cluster.MemberStatus) bool { return m.Damaged == 0 }
	hasAdvice := strings.Contains(s.Waiting, "cluster detach") // The operator must get only one procedure.
	if len(s.Members) > 0 && !slices.ContainsFunc(s.Members, isIntact) && !hasAdvice {
		list = append(list, "every node has damage. If that lasts, no node has the missing records: stop the nodes, "+
			"run 'oncelog cluster detach' and 'oncelog repair' on one that votes, and start a new cluster from it")
	}
	for _, m := range s.Standbys {
		if m.Problem != "" {
			list = append(list, m.Problem)
		}
	}
	return append(list, s.Disagreements...)
}
