package profilecmd

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

const oauthBearer = "OAUTHBEARER"

// tokenFlags are the flags of 'profile save' for the mechanism OAUTHBEARER.
type tokenFlags struct {
	file                             string
	url, clientID, secretFile, scope string
}

func (f *tokenFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.file, "token-file", "", "authenticate with the OAuth token in this `file`, which is not copied")
	flags.StringVar(&f.url, "token-url", "", "authenticate with OAuth tokens from the identity provider at this `URL`")
	flags.StringVar(&f.clientID, "client-id", "", "`id` of the client at the identity provider")
	flags.StringVar(&f.secretFile, "client-secret-file", "", "read the secret of that client from this `file`; - is standard input")
	flags.StringVar(&f.scope, "scope", "", "`scopes` to request from the identity provider, separated by spaces")
	for _, ofToken := range []string{"token-file", "token-url", "client-id", "client-secret-file", "scope"} {
		cmd.MarkFlagsMutuallyExclusive(ofToken, "user")
		cmd.MarkFlagsMutuallyExclusive(ofToken, "password-file")
		if ofToken != "token-file" {
			cmd.MarkFlagsMutuallyExclusive(ofToken, "token-file")
		}
	}
}

// properties returns the properties that the flags set. mechanism is the value of --mechanism.
func (f *tokenFlags) properties(mechanism string, in io.Reader) (list []flagProperty, err error) {
	switch {
	case *f == tokenFlags{}:
		return nil, nil
	case mechanism != "" && !strings.EqualFold(mechanism, oauthBearer):
		return nil, fmt.Errorf("--mechanism %s takes a password, and no token: remove the flag", mechanism)
	case f.file == "-":
		return nil, errors.New("--token-file needs a file that later commands can read; or set " + settings.TokenVariable)
	}
	endpoint := flagProperty{"--token-url", settings.TokenURLProperty, f.url}
	if f.file != "" {
		path, err := filepath.Abs(f.file)
		if err != nil {
			return nil, fmt.Errorf("--token-file: %w", err)
		}
		endpoint.flag, endpoint.value = "--token-file", settings.FileURL(path)
	}
	secret := ""
	if f.secretFile != "" {
		if secret, err = remote.ReadSecret("--client-secret-file", f.secretFile, in); err != nil {
			return nil, err
		}
	}
	return []flagProperty{
		{"--mechanism", "sasl.mechanism", oauthBearer}, endpoint,
		{"--client-id", settings.ClientIDProperty, f.clientID},
		{"--client-secret-file", settings.ClientSecretProperty, secret},
		{"--scope", settings.ScopeProperty, f.scope},
	}, nil
}
