// Package measure is the command bench, which runs the workloads of package bench.
package measure
