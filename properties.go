package oncelog

import "context"

// Dir returns the path of the data directory. It is absolute, unless Options.FS is set: then it is the
// path that Open got.
func (s *Store) Dir() string { return s.catalog.Dir() }

// Property returns a text that SetProperty stored in the data directory, or "". If there is
// none, it looks into the meta.properties of a Kafka node, which has its cluster.id.
//
// Errors: those of the file system.
func (s *Store) Property(name string) (string, error) { return s.catalog.Property(name) }

// SetProperty stores a small text under a name, such as an identity or a setting of the
// program; "" removes it. On return it is durable. Store.Snapshot copies it. With the name
// "access.users", under which a broker keeps hashes of passwords, only the owner of the files can
// open the directory and its copies.
//
// Errors: ErrInvalidConfig if all texts together have more than 8 MiB, ErrReadOnly,
// ErrClosed, those of the file system.
func (s *Store) SetProperty(ctx context.Context, name, value string) error {
	if err := s.leads(); err != nil {
		return err
	}
	return s.catalog.SetProperty(ctx, name, value)
}
