//go:build !race

package costs

const isRace = false
