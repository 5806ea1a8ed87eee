//go:build plant

package measure

import (
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/plant"
)

func TestPlanted_WorkloadEndsWithStatus1(t *testing.T) {
	b := inWorkloads(t)
	defer plant.Set(plant.None)
	plant.Set(plant.SendDropped)
	b.want(t.Context(), ui.ExitDamaged, `got \d+ records, but \d+ were acknowledged`, "workload orders.yaml --timeout 3s")
	plant.Set(plant.SendRepeated)
	b.want(t.Context(), ui.ExitDamaged, "twice or out of order", "workload orders.yaml --transaction 5 --timeout 3s")
	plant.Set(plant.None)
	b.want(t.Context(), 0, "Each group got all records", "workload orders.yaml --transaction 5 --timeout 2m")
}
