package broker

// recheck refuses the partitions that the client must not read any more after a wait. The client chooses
// the length of that wait, so it could otherwise outlast a deleted ACL or the lease of the node. acls
// is the version of the ACLs from before the request was authorized.
func (f *fetching) recheck(acls any) {
	if !f.isCurrent() {
		f.absent = f.errAbsent(toPartition)
	} else if acls == f.acls.Version() {
		return
	}
	for i := range f.asked {
		if f.refused[i] == nil {
			f.refused[i] = f.mayFetch(f.req, f.asked[i].Topic)
		}
	}
}
