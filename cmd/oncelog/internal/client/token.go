package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// tokenSource returns the token for one authentication. Its errors contain no secret.
type tokenSource func(context.Context) (string, error)

// tokenLogin returns the mechanism OAUTHBEARER for the properties of Java's client, or of librdkafka. Files and
// variables are read only when a connection authenticates, so a profile can be saved without them.
func tokenLogin(c *settings.Properties) sasl.Mechanism {
	jaas := c.Get("sasl.jaas.config")
	module, found := jaas.Module()
	if found && module.Class != settings.OAuthModule {
		jaas.Refuse("has a login module that does not fit OAUTHBEARER, want " + settings.OAuthModule)
	}
	checkTokenClasses(c)
	source, extensions := sourceOf(c, jaas, module), extensionsOf(c, module)
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := source(ctx)
		return oauth.Auth{Token: token, Extensions: extensions}, err
	})
}

// tokenClasses has, for each property that names a Java class, the classes of Kafka that the command replaces.
var tokenClasses = []struct {
	property string
	classes  []string
}{
	{"sasl.login.callback.handler.class", []string{"OAuthBearerLoginCallbackHandler", "secured.OAuthBearerLoginCallbackHandler"}},
	{"sasl.oauthbearer.jwt.retriever.class", []string{"DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"}},
}

// checkTokenClasses refuses the ways to get a token that the command lacks.
func checkTokenClasses(c *settings.Properties) {
	for _, row := range tokenClasses {
		if v := c.Get(row.property); v.Text != "" && !slices.Contains(row.classes, strings.TrimPrefix(v.Text, settings.OAuthPackage)) {
			v.Want(settings.OAuthPackage + row.classes[0] + ": get the token in another way, and set " + settings.TokenVariable)
		}
	}
	c.Get("sasl.oauthbearer.method").Choice("default", "oidc") // the endpoint decides
}

// sourceOf returns where the tokens come from: the identity provider, a file or a variable.
func sourceOf(c *settings.Properties, jaas settings.Value, module settings.Module) tokenSource {
	const prefix = "sasl.oauthbearer."
	endpoint := c.Get(settings.TokenURLProperty)
	address, file := endpoint.Endpoint()
	if file != "" {
		return func(context.Context) (string, error) { return tokenOfFile(file) }
	}
	id := cmp.Or(c.Get(settings.ClientIDProperty).Text, c.Get(prefix+"client.id").Text, module.Options["clientId"])
	if endpoint.Text == "" {
		if id != "" {
			endpoint.Refuse("is missing: name the URL at which the identity provider issues tokens")
		}
		return tokenOfVariable
	}
	if id == "" {
		c.Refuse("the client id is missing: set %s, or clientId in sasl.jaas.config", settings.ClientIDProperty)
	}
	secret := cmp.Or(c.Get(settings.ClientSecretProperty).Text, c.Get(prefix+"client.secret").Text, module.Options["clientSecret"],
		os.Getenv(settings.ClientSecretVariable))
	scopes := strings.Fields(cmp.Or(c.Get(settings.ScopeProperty).Text, module.Options["scope"]))
	transport := settings.ProviderTransport(func(name string) settings.Value {
		if name == "ssl.ca.location" {
			return c.Get("https.ca.location") // librdkafka's name
		}
		return jaas.Option(module, name)
	})
	return newGrant(clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: address, Scopes: scopes},
		transport).token
}

// bearerToken matches the characters of a token (RFC 6750).
var bearerToken = regexp.MustCompile(`^[-a-zA-Z0-9._~+/]+=*$`)

// tokenIn returns the token that a text consists of.
func tokenIn(content, origin string) (string, error) {
	token := strings.TrimSpace(content)
	if !bearerToken.MatchString(token) {
		return "", fmt.Errorf("%s has no token: want only the access token, on one line", origin)
	}
	return token, nil
}

// tokenOfFile reads the file for each authentication, because another program may renew the token.
func tokenOfFile(file string) (string, error) {
	content, err := settings.ReadFile(file)
	if err != nil {
		// The Kafka client would take a wrapped error of the system for one of the network, and retry.
		return "", fmt.Errorf("read the token: %v", err)
	}
	return tokenIn(string(textfile.Decode(content)), file)
}

func tokenOfVariable(context.Context) (string, error) {
	content := os.Getenv(settings.TokenVariable)
	if content == "" {
		return "", fmt.Errorf("OAUTHBEARER needs a token: set the variable %s, or the property %s", settings.TokenVariable, settings.TokenURLProperty)
	}
	return tokenIn(content, settings.TokenVariable)
}

// The syntax of a SASL extension (RFC 7628).
var (
	extensionName  = regexp.MustCompile(`^[a-zA-Z]+$`)
	extensionValue = regexp.MustCompile(`^[ -~\t\r\n]+$`)
)

// extensionsOf returns the SASL extensions, with which some hosted services choose the cluster.
func extensionsOf(c *settings.Properties, module settings.Module) map[string]string {
	extensions := map[string]string{}
	for option, value := range module.Options {
		if name, found := strings.CutPrefix(option, "extension_"); found {
			extensions[name] = value
		}
	}
	for _, pair := range c.Get("sasl.oauthbearer.extensions").List(",") {
		name, value, _ := strings.Cut(pair, "=")
		extensions[name] = value
	}
	for name, value := range extensions {
		if name == "auth" || !extensionName.MatchString(name) || !extensionValue.MatchString(value) {
			c.Refuse("a SASL extension is wrong: want a name of letters other than auth, and a value of ASCII characters")
		}
	}
	return extensions
}
