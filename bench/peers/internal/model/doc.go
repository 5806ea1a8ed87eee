// Package model makes a fast machine behave like one with a cloud disk and a network between its
// nodes. The models work from outside a process, so they treat every program and release alike,
// and they need no privileges.
//
// They only add delays. They know nothing of IOPS limits, burst credits, slow reads or packet
// loss, so results must be labelled as those of a model.
package model
