package main

import (
	"context"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// scriptFound makes a store the member of a cluster, and with "running" keeps it open.
func scriptFound(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: found DIR [running]")
	}
	d, err := replica.OpenDir(ts.MkAbs(args[0]), oncelog.Options{})
	ts.Check(err)
	ts.Check(d.Found(replica.ID{1}))
	r, err := d.Open(nil)
	ts.Check(err)
	stop := func() {
		ts.Check(r.Close(context.Background()))
		ts.Check(d.Close())
	}
	if len(args) > 1 {
		ts.Defer(stop)
	} else {
		stop()
	}
}
