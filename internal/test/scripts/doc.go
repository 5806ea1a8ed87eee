// Package scripts tests the scripts that decide which suites run: scripts/release-check.sh, scripts/test.sh and .ci/run.
// Small commands stand in for the suites.
package scripts
