package clustercmd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/keystore"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/textfile"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

func newKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "key",
		Short:   "Print a new key for the nodes of a cluster",
		Long:    keyHelp,
		Example: keyExamples,
		Args:    ui.Usage(cobra.NoArgs),
	}
	var s ui.Session
	s.Bind(cmd, func(context.Context, []string) error {
		key, err := cluster.NewKey()
		if err != nil {
			return err
		}
		if err := restrict(cmd.OutOrStdout()); err != nil {
			ui.Note(s.Stderr, "other users may be able to read the key: %v", err)
		}
		if s.Out.JSON {
			s.Out.Begin("key")
			s.Out.String("pem", string(key))
			s.Out.End()
		} else {
			s.Out.Write(key)
		}
		return s.Out.Flush()
	})
	return cmd
}

// restrict leaves a new file, which the shell has made for the output, to its owner.
func restrict(w io.Writer) error {
	f, isFile := w.(*os.File)
	if !isFile {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() > 0 {
		return err
	}
	return f.Chmod(0o600)
}

// Key is the protection between nodes, with the certificates that it depends on.
type Key struct {
	TLS              *tls.Config
	Own, Authorities []*x509.Certificate
}

// ReadKey reads a key that all nodes share or, with a file of authorities, this node's own key.
func ReadKey(keyFile, authoritiesFile string) (k Key, err error) {
	key, err := readPEM(keyFile)
	if err != nil {
		return Key{}, err
	}
	if k.Own = keystore.Certificates(key); authoritiesFile == "" {
		k.TLS, err = transport.SharedKey(key)
		return k, err
	}
	authorities, err := readPEM(authoritiesFile)
	if err != nil {
		return Key{}, err
	}
	k.Authorities = keystore.Certificates(authorities)
	k.TLS, err = transport.OwnKey(key, authorities)
	return k, err
}

// readPEM returns the PEM blocks of a file, in whichever way an editor has saved it.
func readPEM(name string) ([]byte, error) {
	saved, err := settings.ReadFile(name)
	return textfile.PEM(saved), err
}
