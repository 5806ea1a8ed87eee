name: A group that catches up
partitionsPerTopic: 16
producersPerTopic: 2
subscriptionsPerTopic: 1
consumerPerSubscription: 2
producerRate: 10000
messageSize: 1024
consumerBacklogSizeGB: 0.25
warmupDurationMinutes: 0.1
testDurationMinutes: 0.2
