//go:build !allcases || race

package sample

// enabled is true in builds that try only a sample of the cases.
const enabled = true
