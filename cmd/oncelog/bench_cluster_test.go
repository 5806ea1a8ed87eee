//go:build unix

package main

import (
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestBench_Cluster loads three nodes through one of them, which need not be the leader.
func TestBench_Cluster(t *testing.T) {
	sample.Slow(t)
	s := newSite(t)
	s.write("key.pem", s.want(0, "PRIVATE KEY", "cluster key"))
	for node := 1; node <= 3; node++ {
		s.serve(node, threeNodes+" --cluster-key DIR/key.pem")
	}
	s.want(0, "", "cluster status --wait --timeout 2m --server HOST:19091")
	s.want(0, `(?s)and 3 replicas.*Produce.*Consume.*Transactions.*end-to-end latency`,
		"bench --rounds 1 --length 5ms --replicas 3 --timeout 2m --server HOST:19092")
}
