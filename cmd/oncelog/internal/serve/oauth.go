package serve

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// Names of the properties for OAUTHBEARER.
const (
	oauthPrefix      = "sasl.oauthbearer."
	keysProperty     = oauthPrefix + "jwks.endpoint.url"
	issuerProperty   = oauthPrefix + "expected.issuer"
	audienceProperty = oauthPrefix + "expected.audience"
	unverifiedPrefix = oauthPrefix + "allow.unverified."
	handlerProperty  = "sasl.server.callback.handler.class"
)

var oauthProperties = []Description{
	{keysProperty, "string", "", "The `https:`, `http:` or `file:` URL of the identity provider's JSON Web Key Set. It is required. " +
		"The broker uses the proxy in `HTTPS_PROXY`, and trusts the system's certificate authorities. " +
		"For a private authority, set `listener.name.NAME.oauthbearer.sasl.jaas.config` to " +
		"`org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.type=\"PEM\" ssl.truststore.location=\"provider-ca.pem\";`.",
		"Kafka does not start while the URL is unreachable."},
	{issuerProperty, "string", "", "The value that the claim `iss` must have. It is required, unless an unverified issuer is allowed.", ""},
	{audienceProperty, "list", "", "The claim `aud` must have one of these values. It is required, unless an unverified audience is allowed.", ""},
	{unverifiedPrefix + "issuer", "boolean", "false", "Accept tokens with any issuer or none, if no issuer is expected. The broker warns at startup.", ""},
	{unverifiedPrefix + "audience", "boolean", "false", "Accept tokens with any audience or none, if no audience is expected. Tokens of Amazon Cognito need this. The broker then also accepts tokens that the provider has issued for any other service, and warns at startup.", ""},
	{oauthPrefix + "sub.claim.name", "string", "sub", "The claim with the name of the user. It must be a claim that users cannot choose themselves.", ""},
	{oauthPrefix + "clock.skew.seconds", "integer", "30", "Tolerance for the claims `exp` and `nbf`.", ""},
	{oauthPrefix + "jwks.endpoint.refresh.ms", "integer", "3600000", "Time between two requests for the keys. A file is read every second.", ""},
	{oauthPrefix + "jwks.endpoint.retry.backoff.ms", "integer", "100", "Pause after a failed request for the keys. It doubles with each further failure.", ""},
	{oauthPrefix + "jwks.endpoint.retry.backoff.max.ms", "integer", "10000", "Longest pause after a failed request for the keys.", "oncelog keeps trying after it reaches this pause."},
	{oauthPrefix + "jwt.validator.class", "string", "", "If it is set, it must be Kafka's `DefaultJwtValidator` or `BrokerJwtValidator`.", "Custom classes are not supported."},
	{handlerProperty, "string", "", "If it is set for `OAUTHBEARER`, it must be Kafka's `OAuthBearerValidatorCallbackHandler`.", "Without it, Kafka accepts unsigned tokens. Custom classes are not supported."},
}

// oauthRows returns the rows of the table of properties that tokenOptions reads.
func oauthRows() (rows []property) {
	for _, d := range oauthProperties {
		rows = append(rows, property{name: d.Name})
	}
	return rows
}

// validatorHandlers are the present and the former name of Kafka's standard validator.
var validatorHandlers = []string{
	settings.OAuthPackage + "OAuthBearerValidatorCallbackHandler", settings.OAuthPackage + "secured.OAuthBearerValidatorCallbackHandler",
}

// serverHandlers are the classes of Kafka whose checks oncelog performs.
var serverHandlers = append([]string{"org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler"}, validatorHandlers...)

// passwordMechanisms returns the mechanisms of a listener that ask for a password.
func passwordMechanisms(l *broker.Listener) []string {
	return slices.DeleteFunc(slices.Clone(l.SASL), func(m string) bool { return m == broker.MechanismOAuthBearer })
}

// ofTokens returns a property for the mechanism OAUTHBEARER of this listener, or else that of the listener, or
// else that of all.
func (s scope) ofTokens(name string) settings.Value {
	if own := s.own("oauthbearer." + name); own.Text != "" {
		return own
	}
	return s.get(name)
}

// tokenOptions reads which tokens a listener accepts.
func tokenOptions(of scope) *broker.OAuthOptions {
	const ms = time.Millisecond
	get := func(name string) settings.Value { return of.ofTokens(oauthPrefix + name) }
	keys, issuer, audience := of.ofTokens(keysProperty), of.ofTokens(issuerProperty), of.ofTokens(audienceProperty)
	o := &broker.OAuthOptions{Issuer: issuer.Text, Audiences: audience.List(","), SubjectClaim: get("sub.claim.name").Text}
	o.KeysURL, o.KeysFile = keys.Endpoint()
	if keys.Text == "" {
		keys.Refuse("is missing for the listener %s: name the identity provider's keys, because %s", of.name, unsecuredProblem)
	}
	if o.AllowUnverifiedIssuer = unverified(of, "issuer", o.Issuer != ""); o.Issuer == "" && !o.AllowUnverifiedIssuer {
		issuer.Refuse("is missing for the listener %s: set it to the claim iss of the identity provider's tokens", of.name)
	}
	if o.AllowUnverifiedAudience = unverified(of, "audience", len(o.Audiences) > 0); len(o.Audiences) == 0 && !o.AllowUnverifiedAudience {
		audience.Refuse("is missing for the listener %s: set it to the claim aud of the tokens that are meant for this broker, "+
			"or set %saudience=true if they have none", of.name, unverifiedPrefix)
	}
	if skew := get("clock.skew.seconds"); skew.Text != "" {
		duration(0, time.Second, &o.ClockSkew)(skew)
		o.ClockSkew = max(o.ClockSkew, 1) // 0 would be the default
	}
	orDefault(duration(1, ms, &o.Refresh))(get("jwks.endpoint.refresh.ms"))
	orDefault(duration(1, ms, &o.RetryBackoff))(get("jwks.endpoint.retry.backoff.ms"))
	orDefault(duration(1, ms, &o.RetryBackoffMax))(get("jwks.endpoint.retry.backoff.max.ms"))
	// A limit for the listener's passwords alone does not apply to tokens.
	o.LoginMax = cmp.Or(loginMax(of, []string{broker.MechanismOAuthBearer}), unlimited*ms)

	jaas, module := tokenModule(of)
	checkValidator(of, jaas, module)
	if o.KeysURL != "" {
		o.Transport = settings.ProviderTransport(providerTLS(of.all, jaas, module))
		if proxy := of.all.Java("https.proxyHost"); proxy.Text != "" {
			proxy.Warn("has no effect: set the variable HTTPS_PROXY to reach the identity provider through a proxy")
		}
	}
	return o
}

// unverified reports whether a listener accepts any issuer or any audience, and warns of it. As in Kafka, a value
// that is expected is always verified.
func unverified(of scope, claim string, expected bool) bool {
	v := of.ofTokens(unverifiedPrefix + claim)
	switch {
	case v.Choice("true", "false") != "true":
		return false
	case expected:
		v.Warn("has no effect on the listener %s, which verifies the %s because %sexpected.%[2]s is set", of.name, claim, oauthPrefix)
		return false
	}
	v.Warn("makes the listener %s accept tokens with any %s or none: every token that these keys have signed may be "+
		"used here, even one that is meant for another service", of.name, claim)
	return true
}

const unsecuredProblem = "Kafka's unsecured mode, which accepts unsigned tokens, is not supported"

// tokenModule returns the login module for OAUTHBEARER, if there is one, and the value that it comes from.
func tokenModule(of scope) (settings.Value, settings.Module) {
	v := of.own("oauthbearer.sasl.jaas.config")
	if m, ok := v.Module(); ok {
		if m.Class != settings.OAuthModule {
			v.Refuse("has a login module that is not supported, want " + settings.OAuthModule)
		}
		return v, m
	}
	var modules []settings.Module
	if v = of.all.Java(javaLogins); v.Text != "" {
		modules = modulesOfFile(v, of.name)
	} else if v = of.get("sasl.jaas.config"); strings.Contains(v.Text, settings.OAuthModule) {
		m, _ := v.Module()
		modules = append(modules, m)
	}
	if at := slices.IndexFunc(modules, func(m settings.Module) bool { return m.Class == settings.OAuthModule }); at >= 0 {
		return v, modules[at]
	}
	return v, settings.Module{}
}

// checkValidator refuses a configuration with which Kafka would check tokens in another way than oncelog.
func checkValidator(of scope, jaas settings.Value, module settings.Module) {
	handler := of.own("oauthbearer." + handlerProperty)
	switch {
	case strings.Contains(handler.Text, "Unsecured"):
		handler.Refuse("is not possible, because %s: use %s", unsecuredProblem, validatorHandlers[0])
	case handler.Text != "" && !slices.Contains(validatorHandlers, handler.Text):
		handler.Want(validatorHandlers[0] + ": other validators are not supported")
	case handler.Text == "":
		// Options that begin with unsecuredLogin concern only the token that a Kafka broker has for itself.
		for option := range module.Options {
			if strings.HasPrefix(option, "unsecuredValidator") {
				jaas.Refuse("has options that begin with unsecuredValidator: remove them, because %s", unsecuredProblem)
			}
		}
	}
	if v := of.ofTokens(oauthPrefix + "jwt.validator.class"); v.Text != "" {
		only(settings.OAuthPackage+"DefaultJwtValidator", settings.OAuthPackage+"BrokerJwtValidator")(v)
	}
}

// javaTrust has the properties of the Java machine that stand in for a trust store in a login module.
var javaTrust = map[string]string{
	"ssl.truststore.location": "javax.net.ssl.trustStore", "ssl.truststore.password": "javax.net.ssl.trustStorePassword",
}

// providerTLS returns the settings for TLS to the identity provider. As in Kafka, those of the listener do not apply.
func providerTLS(p *settings.Properties, jaas settings.Value, module settings.Module) settings.Getter {
	hasTrust := module.Options["ssl.truststore.location"]+module.Options["ssl.truststore.certificates"] != ""
	return func(name string) settings.Value {
		if !hasTrust && javaTrust[name] != "" {
			return p.Java(javaTrust[name])
		}
		return jaas.Option(module, name)
	}
}

// idleOAuth are the beginnings of the names after oauthPrefix that Kafka knows, and that have no effect. They
// concern scopes, which ACLs do not use, or the token that a Kafka broker has for itself.
var idleOAuth = []string{
	"scope", "token.endpoint.url", "header.urlencode", "jwt.retriever.class", "client.credentials.", "assertion.",
}

// checkOAuthNames refuses misspelled properties if a listener accepts tokens. It follows setListeners.
func (s *serving) checkOAuthNames(p *settings.Properties) {
	if !slices.ContainsFunc(s.options.Listeners, func(l broker.Listener) bool { return l.OAuth != nil }) {
		return
	}
	for _, v := range p.Unused() {
		_, rest, found := strings.Cut(v.Name, oauthPrefix)
		if found && v.Text != "" && !slices.ContainsFunc(idleOAuth, func(begin string) bool { return strings.HasPrefix(rest, begin) }) &&
			!slices.ContainsFunc(oauthRows(), func(row property) bool { return row.matches(v.Name) }) {
			v.Refuse(unknownProblem)
		}
	}
}
