#!/usr/bin/env bash
# The command-line tools of Apache Kafka, with what their output must hold.
# TESTS is a regular expression for names. Most tests need the earlier ones, but "^quotas" needs none.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/java.sh"
source "$here/lib/tool.sh"
use_java ${CLIENT:+"$CLIENT"}

start_broker
tools=org.apache.kafka.tools
server=(--bootstrap-server "$BROKER")

# Topics and their configurations.
topics=("$tools.TopicCommand" "${server[@]}")
tool "topics: create" 'Created topic in\.' "${topics[@]}" --create --topic in --partitions 1
tool "topics: create with configurations" 'Created topic out\.' "${topics[@]}" --create --topic out --partitions 1 --config retention.ms=-1 --config segment.bytes=1048576
fails "topics: create again" 'exists' "${topics[@]}" --create --topic in
tool "topics: alter" '' "${topics[@]}" --alter --topic out --partitions 2
tool "topics: list" '^out$' "${topics[@]}" --list
tool "topics: describe" 'PartitionCount: 2.*segment.bytes=1048576' "${topics[@]}" --describe --topic out
config=(org.apache.kafka.tools.ConfigCommand "${server[@]}")
tool "configs: alter" 'Completed updating' "${config[@]}" --alter --entity-type topics --entity-name out --add-config max.message.bytes=2000000
tool "configs: describe" 'max.message.bytes=2000000.*synonyms=\{DYNAMIC_TOPIC_CONFIG' "${config[@]}" --describe --entity-type topics --entity-name out
tool "configs: delete" 'Completed updating' "${config[@]}" --alter --entity-type topics --entity-name out --delete-config max.message.bytes
fails "configs: unknown" 'InvalidConfigurationException|Unknown topic config' "${config[@]}" --alter --entity-type topics --entity-name out --add-config no.such=1
tool "configs: broker" 'message.max.bytes' "${config[@]}" --describe --all --entity-type brokers --entity-name 1

# Quotas. The producer sends 1.5 MB, which takes its whole burst and some seconds more.
slow=(--entity-type clients --entity-name slow)
pair=(--entity-type users --entity-name alice --entity-type clients --entity-default)
address=(--entity-type ips --entity-name 192.0.2.1)
tool "quotas: set for a client id" 'Completed updating' "${config[@]}" --alter "${slow[@]}" --add-config producer_byte_rate=100000
tool "quotas: set for a user's client ids" 'Completed updating' "${config[@]}" --alter "${pair[@]}" --add-config consumer_byte_rate=2048,request_percentage=12.5,controller_mutation_rate=5
tool "quotas: set for an address" 'Completed updating' "${config[@]}" --alter "${address[@]}" --add-config connection_creation_rate=20
fails "quotas: zero" 'InvalidRequestException' "${config[@]}" --alter "${slow[@]}" --add-config producer_byte_rate=0
tool "quotas: describe client ids" "client-id 'slow' are producer_byte_rate=100000.0$" "${config[@]}" --describe --entity-type clients
tool "quotas: describe a user's client ids" "'alice', the default client-id are .*request_percentage=12.5" "${config[@]}" --describe "${pair[@]}"
tool "quotas: describe addresses" "ip '192.0.2.1' are connection_creation_rate=20.0$" "${config[@]}" --describe --entity-type ips
tool "quotas: create a topic" 'Created topic limited\.' "${topics[@]}" --create --topic limited --partitions 1
tool "quotas: a producer is throttled" 'produce-throttle-time-max:\{client-id=slow\} *: [1-9]' "$tools.ProducerPerformance" --topic limited \
	--num-records 1500 --record-size 1000 --throughput -1 --print-metrics --producer-props "bootstrap.servers=$BROKER" client.id=slow
tool "quotas: all its records are stored" '^limited:0:1500$' "$tools.GetOffsetShell" "${server[@]}" --topic limited --time -1
tool "quotas: delete" 'Completed updating' "${config[@]}" --alter "${slow[@]}" --delete-config producer_byte_rate
tool "quotas: describe after the deletion" '!slow' "${config[@]}" --describe --entity-type clients

# Records and transactions.
copier=("$tools.TransactionalMessageCopier" --broker-list "$BROKER" --input-topic in --output-topic out --transaction-size 100 --transaction-timeout 40000 --max-messages 5000)
tool "verifiable producer" '"acked":5000' "$tools.VerifiableProducer" "${server[@]}" --topic in --max-messages 5000 --throughput -1 --acks -1
tool "message copier" '"remaining":0.*"totalProcessed":5000|"totalProcessed":5000.*"remaining":0' "${copier[@]}" --input-partition 0 --consumer-group copier --transactional-id copier --use-group-metadata
tool "message copier, random aborts" '"remaining":0.*"totalProcessed":5000|"totalProcessed":5000.*"remaining":0' "${copier[@]}" --input-partition -1 --group-mode --enable-random-aborts --consumer-group group --transactional-id group
tool "verifiable consumer" 'shutdown_complete' "$tools.VerifiableConsumer" "${server[@]}" --topic out --group-id verifier --max-messages 10000 --reset-policy earliest
tool "verifiable consumer, KIP-848" 'shutdown_complete' "$tools.VerifiableConsumer" "${server[@]}" --topic out --group-id verifier2 --max-messages 10000 --reset-policy earliest --group-protocol consumer
tool "producer performance" '20000 records sent' "$tools.ProducerPerformance" --topic out --num-records 20000 --record-size 200 --throughput -1 --producer-props "bootstrap.servers=$BROKER"
tool "producer performance, transactions" '20000 records sent' "$tools.ProducerPerformance" --topic out --num-records 20000 --record-size 200 --throughput -1 --producer-props "bootstrap.servers=$BROKER" --transactional-id performance --transaction-duration-ms 50
tool "consumer performance" '!WARNING' "$tools.ConsumerPerformance" "${server[@]}" --topic out --messages 50000 --group performance --timeout 10000
tool "end-to-end latency" 'Percentiles' "$tools.EndToEndLatency" "$BROKER" in 500 1 100
tool "console consumer" 'Processed a total of 5 messages' "$tools.consumer.ConsoleConsumer" "${server[@]}" --topic out --from-beginning --max-messages 5

# Transactions.
transactions=("$tools.TransactionsCommand" "${server[@]}")
tool "transactions: list" 'copier.*CompleteCommit' "${transactions[@]}" list
tool "transactions: list by pattern and age" '!copier' "${transactions[@]}" list --transactional-id-pattern 'perf.*'
tool "transactions: describe" 'copier.*CompleteCommit' "${transactions[@]}" describe --transactional-id copier
tool "transactions: describe producers" '^[0-9]+ ' "${transactions[@]}" describe-producers --topic out --partition 0
tool "transactions: find hanging" '^Topic' "${transactions[@]}" find-hanging --broker-id 1
tool "transactions: terminate" '' "${transactions[@]}" forceTerminateTransaction --transactionalId copier

# Groups.
groups=("$tools.consumer.group.ConsumerGroupCommand" "${server[@]}")
tool "groups: list" '^copier$' "${groups[@]}" --list
tool "groups: list with states" 'copier +Consumer +Classic +Empty|copier .*Empty' "${groups[@]}" --list --state
tool "groups: describe" 'copier +in +0 +[0-9]+ +[0-9]+ +[0-9]+' "${groups[@]}" --describe --group copier
tool "groups: describe the state" 'Empty +0' "${groups[@]}" --describe --group copier --state
tool "groups: reset offsets" 'copier +in +0 +0' "${groups[@]}" --group copier --topic in --reset-offsets --to-earliest --execute
tool "groups: delete offsets" 'Successful' "${groups[@]}" --group copier --delete-offsets --topic in
tool "groups: delete" 'was successful' "${groups[@]}" --delete --group verifier

# The rest.
printf '{"partitions":[{"topic":"in","partition":0,"offset":100}],"version":1}' >"$WORK/offsets.json"
tool "delete records" 'low_watermark: 100' "$tools.DeleteRecordsCommand" "${server[@]}" --offset-json-file "$WORK/offsets.json"
tool "log directories" '"partition":"in-0","size":[1-9]' "$tools.LogDirsCommand" "${server[@]}" --describe --topic-list in
tool "offsets: latest" '^in:0:5[0-9]+$' "$tools.GetOffsetShell" "${server[@]}" --topic in --time -1
tool "offsets: earliest" '^in:0:100$' "$tools.GetOffsetShell" "${server[@]}" --topic in --time -2
tool "offsets: largest time" '^in:0:5[0-9]+$' "$tools.GetOffsetShell" "${server[@]}" --topic in --time -3
tool "streams resetter" 'Done\.' "$tools.StreamsResetter" "${server[@]}" --application-id app --input-topics in --dry-run
tool "API versions" 'Produce\(0\)' "$tools.BrokerApiVersionsCommand" "${server[@]}"
tool "features" 'transaction.version.*FinalizedVersionLevel: 2' "$tools.FeatureCommand" "${server[@]}" describe
tool "cluster id" 'Cluster ID: .+' "$tools.ClusterTool" cluster-id "${server[@]}"
tool "quorum" "LeaderId: +$((NODES > 1 ? 2 : 1))" "$tools.MetadataQuorumCommand" "${server[@]}" describe --status
for state in transaction_state:TransactionLogMessageFormatter consumer_offsets:OffsetsMessageFormatter; do
	tool "records of __${state%:*}" '"key"' "$tools.consumer.ConsoleConsumer" "${server[@]}" --topic "__${state%:*}" --from-beginning --timeout-ms 5000 \
		--formatter "$tools.consumer.${state#*:}"
done
tool "topics: delete" '' "${topics[@]}" --delete --topic out
