#!/usr/bin/env bash
# Runs the usual linter of each scripting language: ShellCheck, Ruff for Python, and Biome for JavaScript.
# The Python and JavaScript files are all tests, so no type checker runs.
set -euo pipefail

cd "$(dirname "$0")/.."

# These files are older than this check, and were not written for it.
exempt=(
	internal/test/interop/run.sh internal/test/interop/kafka/{broker,kafka}.sh testdata/releases/write.sh
	scripts/clients/{java-client,kafka-go,kafka-python,librdkafka,run,sarama}.sh
	scripts/clients/lib/{java,kgo,nodes,suite}.sh scripts/clients/kafkajs.js
)

# files EXTENSION: prints the files to check, without those that the build creates.
files() {
	find . \( -path ./.git -o -path ./.cache -o -path ./bin \) -prune -o -type f -name "*.$1" -printf '%P\n' |
		grep -vxF -f <(printf '%s\n' "${exempt[@]}")
}

files sh | xargs scripts/tools.sh shellcheck --external-sources --shell bash .ci/run
files py | xargs scripts/tools.sh ruff check --no-cache
files js | xargs scripts/tools.sh biome lint --error-on-warnings
