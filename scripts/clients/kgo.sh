#!/usr/bin/env bash
# The tests of franz-go's client, unchanged: groups of all kinds, and chains of transactions.
# TESTS is a regular expression for names.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/kgo.sh"

echo 'oncelog.user.kgo=secret' >"$WORK/properties"
start_broker --listen SASL_PLAINTEXT://127.0.0.1:0 --config "$WORK/properties"
export KGO_TEST_SCRAM=kgo:secret KGO_TEST_SCRAM_SEEDS
KGO_TEST_SCRAM_SEEDS=$(sed -n '1s/.* and \([^ ]*\) (password).*/\1/p' "$WORK/ready")
kgo -test.timeout 15m -test.run "${TESTS:-.}"
