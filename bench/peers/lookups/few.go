//go:build few

package main

// heavySides are left out.
var heavySides []side
