package admin

import (
	"math"
	"strconv"
	"time"

	"github.com/oncelog/oncelog/cluster"
)

func (e exposition) cluster(s cluster.Status) {
	e.number("oncelog_cluster_leads", gauge, "1 if this node is the leader.", oneIf(s.Leader == s.Node))
	e.number("oncelog_cluster_leader", gauge, "Node number of the leader, or -1 if there is none.", float64(s.Leader))
	e.number("oncelog_cluster_in_sync", gauge, "1 if this node is in sync.", oneIf(s.InSync()))
	e.number("oncelog_cluster_may_fail", gauge, "How many more nodes may fail, or -1 if no majority is in sync.", float64(s.Tolerates))
	e.number("oncelog_cluster_full", gauge, "1 if records are refused because disks are nearly full.", oneIf(s.Full))
	e.number("oncelog_cluster_disagreements", gauge, "Number of clocks, and of settings that delete data, in which other nodes differ from this node.", float64(len(s.Disagreements)))
	e.number("oncelog_cluster_term", gauge, "Term, which is the leader epoch.", float64(s.Term))
	e.number("oncelog_cluster_commit_index", gauge, "Last entry of the Raft log that is on a majority.", float64(s.Commit))
	e.number("oncelog_cluster_level", gauge, "Feature level.", float64(s.Level))
	e.number("oncelog_cluster_elections_total", counter, "Leaders that this node has seen.", float64(s.Elections))
	e.number("oncelog_cluster_copies_total", counter, "Copies of the store that this node has received.", float64(s.Copies))
	e.number("oncelog_cluster_healed_partitions_total", counter, "Damaged partitions that this node has repaired.", float64(s.Heals))
	e.number("oncelog_cluster_copied_bytes_total", counter, "Bytes received in copies and repairs.", float64(s.CopiedBytes))
	e.number("oncelog_cluster_linked_bytes", gauge, "Size of the removed segments that this node keeps until its Raft log is trimmed.", float64(s.LinkedBytes))
	each := func(name, help string, value func(m *cluster.MemberStatus) (v float64, known bool)) {
		add := e.family(name, gauge, help, "node")
		for i := range s.Members {
			if v, known := value(&s.Members[i]); known {
				add(v, strconv.Itoa(int(s.Members[i].Node)))
			}
		}
	}
	each("oncelog_cluster_node_up", "1 if the node has answered within 2 s.", func(m *cluster.MemberStatus) (float64, bool) { return oneIf(m.Alive), true })
	each("oncelog_cluster_node_in_sync", "1 if the node is in sync.", func(m *cluster.MemberStatus) (float64, bool) { return oneIf(m.InSync), true })
	each("oncelog_cluster_node_lag", "Entries that the node has not applied yet.", func(m *cluster.MemberStatus) (float64, bool) {
		return float64(m.Lag), !m.LastContact.IsZero()
	})
	each("oncelog_cluster_node_last_contact_seconds", "Time since the node answered.", func(m *cluster.MemberStatus) (float64, bool) {
		return time.Since(m.LastContact).Seconds(), !m.LastContact.IsZero()
	})
	each("oncelog_cluster_node_damaged_partitions", "Partitions of the node that wait to be repaired.", func(m *cluster.MemberStatus) (float64, bool) {
		return float64(m.Damaged), !m.LastContact.IsZero()
	})
	each("oncelog_cluster_node_slow_copy", "1 if the node copies the store, and does not gain on the current writes.", func(m *cluster.MemberStatus) (float64, bool) {
		return oneIf(m.SlowCopy), m.Alive
	})
	each("oncelog_cluster_node_free_bytes", "Free space on the node's disk.", func(m *cluster.MemberStatus) (float64, bool) {
		return float64(m.FreeBytes), !m.LastContact.IsZero() && m.FreeBytes >= 0
	})
	info := e.family("oncelog_cluster_node_info", gauge, "Role and version of the node at the last contact.", "node", "address", "role", "version")
	for _, m := range s.Members {
		info(1, strconv.Itoa(int(m.Node)), m.Address, m.State, m.Version)
	}
	e.standbys(s)
}

func (e exposition) standbys(s cluster.Status) {
	e.number("oncelog_cluster_is_standby", gauge, "1 if this node is a standby.", oneIf(s.IsStandby()))
	lag := e.family("oncelog_cluster_standby_lag_seconds", gauge, "A failover has all that was acknowledged more than so long ago. +Inf if that is unknown.", "node")
	for _, m := range s.Standbys {
		seconds := m.Lag.Seconds()
		if m.Lag == cluster.LagUnknown {
			seconds = math.Inf(1)
		}
		lag(seconds, strconv.Itoa(int(m.Node)))
	}
	ready := e.family("oncelog_cluster_standby_ready", gauge, "1 if the standby has no problem.", "node")
	for _, m := range s.Standbys {
		ready(oneIf(m.Problem == ""), strconv.Itoa(int(m.Node)))
	}
}
