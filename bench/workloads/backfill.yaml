# Run this together with another workload, to see how much a bulk load delays that one.
name: A backfill
partitionsPerTopic: 4
producerRate: 0
messageSize: 16384
useRandomizedPayloads: true
randomBytesRatio: 0.5
warmupDurationMinutes: 0.1
testDurationMinutes: 0.5
