name: A fan-out to eight groups
partitionsPerTopic: 4
subscriptionsPerTopic: 8
producerRate: 5000
keyDistributor: KEY_ROUND_ROBIN
messageSizeDistribution:
  0-256: 80
  256-1KB: 15
  1KB-16KB: 5
warmupDurationMinutes: 0.1
testDurationMinutes: 0.5
