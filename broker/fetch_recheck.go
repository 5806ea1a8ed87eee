package broker

// recheck refuses the partitions that the client must not read any more after a wait. The client chooses
// the length of that wait, so it could otherwise outlast a deleted ACL or the lease of the node. rules
// are the ACLs that were in effect before the request was authorized.
func (f *fetching) recheck(rules *ruleSet) {
	if !f.isCurrent() {
		f.absent = f.errAbsent(toPartition)
	} else if rules == f.access.rules.Load() {
		return
	}
	for i := range f.asked {
		if f.refused[i] == nil {
			f.refused[i] = f.mayFetch(f.req, f.asked[i].Topic)
		}
	}
}
