#!/usr/bin/env bash
# The integration tests of kafka-python.
source "$(dirname "$0")/lib/suite.sh"
kafka_python_version=3.0.13
need python3 "Python 3.15 or newer"

install_kafka_python() {
	python3 -m venv python
	python/bin/pip install --quiet "kafka-python[testing,crc32c,lz4,snappy,zstd]==$kafka_python_version"
	python/bin/pip download --quiet --no-deps --no-binary :all: "kafka-python==$kafka_python_version" -d .
	tar xzf ./*.tar.gz --strip-components 1
}
once "kafka-python-$kafka_python_version" install_kafka_python
version "kafka-python $kafka_python_version"

allow_rules
export KAFKA_GROUP_MIN_SESSION_TIMEOUT_MS=1000 # one test has shorter sessions than Kafka allows by default
start_broker --create-topics --partitions 4
cp -r "$CACHE/kafka-python-$kafka_python_version/"{test,pyproject.toml} "$WORK"
cd "$WORK"
touch test/__init__.py # else Python takes its own package test
cat >test/service.py <<'PYTHON' # the package lacks this file; a broker that runs already needs no more
class ExternalService:
    def __init__(self, host, port):
        self.host, self.port = host, port

    def close(self):
        pass


class SpawnedService:
    pass
PYTHON
# The broker offers the request versions of Kafka 4.4, and 4.3 is the newest release that this library knows.
KAFKA_ROOT=$WORK KAFKA_URI=kafka://$BROKER KAFKA_VERSION=4.3.0 \
	"$CACHE/kafka-python-$kafka_python_version/python/bin/python" -m pytest test/integration \
	-v -rs --tb=short ${TESTS:+-k "$TESTS"} >"$LOGS/pytest.log" 2>&1 || true
pytest_results "$LOGS/pytest.log"
