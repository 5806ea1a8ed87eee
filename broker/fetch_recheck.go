package broker

// recheck repeats the checks of leadership and authorization after a wait. The client chooses the length of that
// wait, so it could otherwise outlast the lease of the node or a deleted ACL. acls is the version of the ACLs from
// before the request was authorized.
func (f *fetching) recheck(resp *fetchResponse, acls any) {
	if !f.isCurrent() {
		resp.elsewhere = f.errAbsent(toPartition)
		for i := range f.refused {
			f.refused[i] = resp.elsewhere
		}
		return
	}
	if acls == f.acls.Version() {
		return
	}
	for i := range f.asked {
		if f.refused[i] == nil {
			f.refused[i] = f.access.mayFetch(f.req, f.asked[i].Topic)
		}
	}
}
