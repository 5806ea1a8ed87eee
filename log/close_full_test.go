package log

import (
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Every record is durable, so a disk without space for derived files is no reason for Close to fail.
func TestClose_OnFullDisk(t *testing.T) {
	for _, hasFiles := range []bool{false, true} {
		eachOpener(t, func(t *lone) {
			t.config.IndexIntervalBytes = 1
			disk := faultfs.New(t.mem, faultfs.Plan{})
			l, err := t.opener("d", Options{FS: disk, Config: t.config, Workers: ManualWorkers()})
			t.ok(err)
			if hasFiles {
				_, err = t.fill(l, 15).Checkpoint(t.Context())
				t.ok(err)
			}
			t.fill(l, 35)
			disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
				isDerived := strings.HasSuffix(op.Name, ".tmp") || strings.HasSuffix(op.Name, "index")
				if op.Kind == faultfs.Write && isDerived {
					return syscall.ENOSPC
				}
				return nil
			}})
			t.close(l)
			t.losePower()
			t.close(t.want(t.open(), 0, 35))
			t.ok(t.want(t.open(), 0, 35).Check(t.Context()))
		})
	}
}
