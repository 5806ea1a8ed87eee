package vfs

// Holder returns a description of the process that holds the lock on a file, or "" if the
// file is not locked or the process is unknown. It takes no lock and changes nothing.
func Holder(fsys FS, name string) string {
	if h, ok := fsys.(holderFinder); ok {
		return h.Holder(name)
	}
	if path := underlyingPath(fsys, name); path != "" {
		return Holder(Machine(), path)
	}
	return ""
}

// Holder implements holderFinder.
func (r *Retry) Holder(name string) string { return Holder(r.FS, name) }
