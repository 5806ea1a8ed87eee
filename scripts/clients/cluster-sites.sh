#!/usr/bin/env bash
# "make cluster-sites": the main site is lost LOSSES (20) times under the transactions of franz-go and of Java's
# client, and its standby takes over. See TestSites in internal/test/clusterchaos.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/cluster.sh"
use_java
version "franz-go, Java $java_version"
[[ -z ${INSTALL:-} ]] || exit 0

add_program booker "${java[@]}" check.Book
flags+=("-chaos.losses=${LOSSES:-20}")
run_cluster Sites 0 invariants
