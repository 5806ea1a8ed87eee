//go:build plant

package main

import (
	"os"

	"github.com/oncelog/oncelog/internal/plant"
)

// A build for tests has the seeded bug that ONCELOG_PLANT names.
func init() { plant.Set(plant.Bug(os.Getenv("ONCELOG_PLANT"))) }
