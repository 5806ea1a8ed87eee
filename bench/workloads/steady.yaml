name: A steady load
partitionsPerTopic: 16
producersPerTopic: 2
subscriptionsPerTopic: 1
consumerPerSubscription: 2
producerRate: 10000
messageSize: 1024
warmupDurationMinutes: 0.1
testDurationMinutes: 0.5
