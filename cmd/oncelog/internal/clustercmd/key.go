package clustercmd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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

// KeyFlags say how a command that is no node reaches the nodes.
type KeyFlags struct {
	key, authorities string
	plaintext        bool
}

// Add declares the flags. Their descriptions begin with a prefix.
func (k *KeyFlags) Add(cmd *cobra.Command, prefix string) {
	f := cmd.Flags()
	f.StringVar(&k.key, "cluster-key", "", prefix+"the `FILE` with the key of the nodes")
	f.StringVar(&k.authorities, "cluster-ca", "", prefix+"the `FILE` of oncelog.cluster.ca, if nodes have keys of their own")
	f.BoolVar(&k.plaintext, "cluster-plaintext", false, prefix+"the nodes have oncelog.cluster.plaintext=true")
}

// Check returns an error if the flags do not go together.
func (k *KeyFlags) Check() error {
	if k.authorities != "" && k.key == "" {
		return errors.New("--cluster-ca needs --cluster-key")
	}
	return nil
}

// Dialer reads the files, and returns the dialer.
func (k *KeyFlags) Dialer() (*transport.Dialer, error) {
	security := transport.Security{Plaintext: k.plaintext}
	if k.key != "" {
		key, err := ReadKey(k.key, k.authorities)
		if err != nil {
			return nil, fmt.Errorf("--cluster-key: %w", err)
		}
		security.TLS = key.TLS
	}
	return transport.NewDialer(security)
}
