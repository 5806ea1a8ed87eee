#!/usr/bin/env bash
# The libraries that commit offsets by topic id read a topic, which is then deleted and created again. Their
# commit must not make the group skip the first records of the new topic.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
program=$(go_program recreated github.com/twmb/franz-go@v1.22.6 github.com/twmb/franz-go/pkg/kadm@v1.20.2)
classpath=$(KAFKA_VERSION=4.4.0 "$kafka_run" --classpath)
version "franz-go 1.22.6, Java 4.4.0"

start_broker
for how in plain transaction; do
	result "franz-go, $how" timeout 120 "$program" "$BROKER" "$how"
done
for how in consumer transaction; do # With group.protocol=classic, the consumer commits by name.
	result "Java, $how" timeout 120 java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 \
		-Dorg.slf4j.simpleLogger.defaultLogLevel="${LOG_LEVEL:-off}" -cp "$classpath" "$here/Recreated.java" "$BROKER" "$how"
done
