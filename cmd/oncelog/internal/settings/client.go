package settings

import (
	"slices"
	"strings"
)

// The variables that choose the connection of a client command. They are not properties of a broker.
const (
	ServerVariable       = "ONCELOG_SERVER"
	ClientConfigVariable = "ONCELOG_CLIENT_CONFIG"
	ProfileVariable      = "ONCELOG_PROFILE"
	ProfileDirVariable   = "ONCELOG_PROFILE_DIR"
)

// The variables with the secrets of OAUTHBEARER. They apply only if the properties of a connection choose that
// mechanism and lack the secret.
const (
	TokenVariable        = "ONCELOG_TOKEN"
	ClientSecretVariable = "ONCELOG_CLIENT_SECRET"
)

// ClientVariables lists the variables of client commands.
var ClientVariables = []string{ServerVariable, ClientConfigVariable, ProfileVariable, ProfileDirVariable, TokenVariable, ClientSecretVariable}

// The client properties that say where the tokens of OAUTHBEARER come from.
const (
	TokenURLProperty     = "sasl.oauthbearer.token.endpoint.url"
	ClientIDProperty     = "sasl.oauthbearer.client.credentials.client.id"
	ClientSecretProperty = "sasl.oauthbearer.client.credentials.client.secret"
	ScopeProperty        = "sasl.oauthbearer.scope"
)

// publicOfClient are the client properties that are known to hold no secret.
var publicOfClient = []string{
	"bootstrap.servers", "security.protocol", "sasl.mechanism", "sasl.mechanisms", "sasl.username",
	"ssl.ca.location", "ssl.truststore.location", "ssl.truststore.type", "ssl.keystore.location", "ssl.keystore.type",
	"ssl.cipher.suites", "ssl.endpoint.identification.algorithm", "config.providers",
	ClientIDProperty, ScopeProperty, "sasl.oauthbearer.client.id", "sasl.oauthbearer.method", "https.ca.location",
	"sasl.oauthbearer.jwt.retriever.class", "sasl.login.callback.handler.class",
}

// PublicForClient reports whether the value of a client property may be printed.
func (v Value) PublicForClient() bool {
	isProvider := strings.HasPrefix(v.Name, "config.providers.") && strings.HasSuffix(v.Name, ".class")
	isPlainURL := v.Name == TokenURLProperty && !strings.ContainsAny(v.Text, "@?#")
	return (isProvider || isPlainURL || slices.Contains(publicOfClient, v.Name)) && v.Showable()
}
