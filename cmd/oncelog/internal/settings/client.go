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

// ClientVariables lists the variables of client commands.
var ClientVariables = []string{ServerVariable, ClientConfigVariable, ProfileVariable, ProfileDirVariable}

// publicOfClient are the client properties that are known to hold no secret.
var publicOfClient = []string{
	"bootstrap.servers", "security.protocol", "sasl.mechanism", "sasl.mechanisms", "sasl.username",
	"ssl.ca.location", "ssl.truststore.location", "ssl.truststore.type", "ssl.keystore.location", "ssl.keystore.type",
	"ssl.cipher.suites", "ssl.endpoint.identification.algorithm", "config.providers",
}

// PublicForClient reports whether the value of a client property may be printed.
func (v Value) PublicForClient() bool {
	isProvider := strings.HasPrefix(v.Name, "config.providers.") && strings.HasSuffix(v.Name, ".class")
	return (isProvider || slices.Contains(publicOfClient, v.Name)) && v.Showable()
}
