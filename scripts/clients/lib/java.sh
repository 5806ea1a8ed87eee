# Functions for suites that use the jars of Apache Kafka.
kafka_run=$(cd "$here/../../internal/test/interop/kafka" && pwd)/kafka.sh
need java "a JDK, 25 or newer"
need javac "a JDK, 25 or newer"
need mvn "Maven (Debian: maven)"

# kafka_home DIR: makes a directory that looks like an installed Kafka to programs that look for
# its scripts.
kafka_home() {
	mkdir -p "$1/bin"
	local jars
	jars=$("$kafka_run" --classpath)
	ln -s "${jars%/\*}" "$1/libs"
	printf '#!/bin/sh\nCLASSES=$CLASSPATH exec %s "$@"\n' "$kafka_run" >"$1/bin/kafka-run-class.sh"
	printf '#!/bin/sh\nexec %s org.apache.kafka.tools.TopicCommand "$@"\n' "$kafka_run" >"$1/bin/kafka-topics.sh"
	printf '#!/bin/sh\nexec %s org.apache.kafka.tools.AclCommand "$@"\n' "$kafka_run" >"$1/bin/kafka-acls.sh"
	chmod +x "$1"/bin/*
}

# install_java builds the programs in java/, and fetches Kafka's tools.
java_version=4.4.0
install_java() {
	cp -r "$here/java/." .
	mvn -q -B package -Dkafka.version="$java_version"
}

# use_java [VERSION]: java_run CLASS [ARGUMENT…] runs a class of java/ or of Kafka from then on, with
# the clients of that version of Kafka.
use_java() {
	local sources name
	sources=$(find "$here/java" -type f -print0 | sort -z | xargs -0 cat | sha256sum | cut -c 1-8)
	name=java-$java_version-$sources
	once "$name" install_java
	classpath="$CACHE/$name/target/classes:$CACHE/$name/target/lib/*"
	if [[ ${1:-$java_version} != "$java_version" ]]; then
		local jars
		jars=$(KAFKA_VERSION=$1 "$kafka_run" --classpath)
		classpath="${jars%/\*}/kafka-clients-$1.jar:$classpath"
	fi
	version "Apache Kafka ${1:-$java_version}"
	java=(java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel="${LOG_LEVEL:-off}" -cp "$classpath")
}
java_run() { "${java[@]}" "$@"; }
