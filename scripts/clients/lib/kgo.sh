# Installs franz-go's tests. kgo FLAG… runs them against $BROKER.
kgo_version=1.22.6

install_kgo() {
	printf 'module suite\n\ngo 1.27.0\n' >go.mod
	printf 'package suite\n\nimport _ "github.com/twmb/franz-go/pkg/kgo"\n' >suite.go
	go get -t "github.com/twmb/franz-go/pkg/kgo@v$kgo_version"
	go mod tidy
	go test -c -o kgo.test github.com/twmb/franz-go/pkg/kgo
	go list -m -f '{{.Dir}}' github.com/twmb/franz-go >source
}
once "kgo-$kgo_version" install_kgo
version "franz-go $kgo_version"

kgo() {
	cd "$(cat "$CACHE/kgo-$kgo_version/source")/pkg/kgo"
	KGO_TEST_RF=$REPLICATION KGO_SEEDS=$BROKER KGO_TEST_RECORDS=${RECORDS:-50000} KGO_LOG_LEVEL=${KGO_LOG_LEVEL:-none} \
		"$CACHE/kgo-$kgo_version/kgo.test" -test.v -test.skip "$(elsewhere kgo)" "$@" >"$LOGS/kgo.log" 2>&1 || true
	go_results "$LOGS/kgo.log"
}
