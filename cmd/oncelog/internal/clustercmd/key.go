package clustercmd

import (
	"crypto/tls"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/transport"
)

func newKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "key",
		Short:   "Print a new key for the nodes of a cluster",
		Long:    keyHelp,
		Example: keyExamples,
		Args:    ui.Usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			key, err := cluster.NewKey()
			if err != nil {
				return err
			}
			if err := restrict(cmd.OutOrStdout()); err != nil {
				ui.Note(cmd.ErrOrStderr(), "other users may be able to read the key: %v", err)
			}
			_, err = cmd.OutOrStdout().Write(key)
			return err
		},
	}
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

// ReadKey returns the protection between nodes: by a file that all share, or with a file of
// authorities by this node's own.
func ReadKey(keyFile, authoritiesFile string) (*tls.Config, error) {
	key, err := readPEM(keyFile)
	if err != nil {
		return nil, err
	}
	if authoritiesFile == "" {
		return transport.SharedKey(key)
	}
	authorities, err := readPEM(authoritiesFile)
	if err != nil {
		return nil, err
	}
	return transport.OwnKey(key, authorities)
}

const pemBytesMax = 4 << 20

func readPEM(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, pemBytesMax+1))
	if len(text) > pemBytesMax {
		return nil, fmt.Errorf("%s has more than %d MiB, and is no key", name, pemBytesMax>>20)
	}
	return text, err
}
