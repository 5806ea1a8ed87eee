package differential

var clusterMoves = family{apiVersions, describeCluster, describeQuorum, findCoordinator, findCoordinator, describeLogDirs, alterLogDirs,
	electLeaders, reassign, listReassignments, updateFeatures}

// addresseeVersion is the first version of ApiVersions in which a client names the cluster and the broker that it expects.
const addresseeVersion = 5

func apiVersions(g *gen) {
	request := object{
		"ClientSoftwareName": g.odd("client", "", "a b", "-a", "a.b-c"), "ClientSoftwareVersion": g.odd("1.0", "", "1_0", "1."),
	}
	version := g.version("ApiVersions")
	if version >= addresseeVersion {
		request["ClusterID"], request["NodeID"] = g.one(nil, nil, "another"), g.one(-1, -1, 1, 2)
	}
	g.send("ApiVersions", version, request, object{"only": []any{"ErrorCode"}})
}

func describeCluster(g *gen) {
	g.ask("DescribeCluster", object{
		"IncludeClusterAuthorizedOperations": g.flag(), "EndpointType": g.one(1, 1, 1, 1, 0, 2, 3), "IncludeFencedBrokers": g.flag(),
	})
}

// describeQuorum leaves out what describes Kafka's metadata log.
func describeQuorum(g *gen) {
	list := g.list(func() any {
		return object{"Topic": g.odd("__cluster_metadata", "$t", ""), "Partitions": []any{object{"Partition": g.odd(0, 1, -1)}}}
	})
	g.ask("DescribeQuorum", object{"Topics": list}, object{"ignore": []any{
		"HighWatermark", "LogEndOffset", "LastFetchTimestamp", "LastCaughtUpTimestamp", "ReplicaDirectoryID", "LeaderEpoch", "Listeners",
	}})
}

func findCoordinator(g *gen) {
	key := func() string { return g.odd(g.one("$g", "$txn", "$other"), "").(string) }
	version, request := g.version("FindCoordinator"), object{"CoordinatorType": g.odd(g.one(0, 1), 2, 3, -1)}
	if version < 4 {
		request["CoordinatorKey"] = key()
	} else {
		request["CoordinatorKeys"] = some(g, key)
	}
	g.send("FindCoordinator", version, request)
}

func describeLogDirs(g *gen) {
	g.ask("DescribeLogDirs", object{"Topics": g.orNull(g.partitions())}, mine)
}

func alterLogDirs(g *gen) {
	g.ask("AlterReplicaLogDirs", object{"Dirs": []any{object{"Dir": g.one("/no/such/dir", "relative", ""), "Topics": g.partitions()}}})
}

func electLeaders(g *gen) {
	g.ask("ElectLeaders", object{"ElectionType": g.odd(g.one(0, 1), 2), "Topics": g.orNull(g.partitions()), "TimeoutMillis": timeout}, mine)
}

func reassign(g *gen) {
	list := g.byTopic(false, func(_ string, i int) any {
		return object{"Partition": i, "Replicas": g.one([]any{1}, []any{1}, nil, []any{}, []any{2}, []any{1, 1}, []any{-1})}
	})
	g.ask("AlterPartitionAssignments", object{"Topics": list, "AllowReplicationFactorChange": g.flag(), "TimeoutMillis": timeout})
}

func listReassignments(g *gen) {
	g.ask("ListPartitionReassignments", object{"Topics": g.orNull(g.partitions()), "TimeoutMillis": timeout})
}

// updateFeatures asks for nothing that would change the Kafka that all sequences share.
func updateFeatures(g *gen) {
	levels := map[string]int{"transaction.version": 2, "group.version": 1, "no.such.feature": 1, "": 1}
	name := func() string {
		return g.odd(g.one("transaction.version", "group.version"), "no.such.feature", "").(string)
	}
	updates := distinct(g, name, func(name string) any {
		return object{"Feature": name, "MaxVersionLevel": g.odd(levels[name], 99, -1), "UpgradeType": g.odd(1, 0, 2, 3, 9)}
	})
	g.ask("UpdateFeatures", object{"FeatureUpdates": updates, "ValidateOnly": g.flag(), "TimeoutMillis": timeout})
}
