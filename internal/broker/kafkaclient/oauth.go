package kafkaclient

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

const (
	keyLoginHandler = "sasl.login.callback.handler.class"
	keyTokenURL     = "sasl.oauthbearer.token.endpoint.url"
	keyClientID     = "sasl.oauthbearer.client.credentials.client.id"
	keyClientSecret = "sasl.oauthbearer.client.credentials.client.secret"
	keyScope        = "sasl.oauthbearer.scope"
	keyURLEncode    = "sasl.oauthbearer.header.urlencode"
	keyRetriever    = "sasl.oauthbearer.jwt.retriever.class"

	oauthPackage    = "org.apache.kafka.common.security.oauthbearer."
	kafkaHandler    = oauthPackage + "OAuthBearerLoginCallbackHandler"
	oldKafkaHandler = oauthPackage + "secured.OAuthBearerLoginCallbackHandler"
	strimziHandler  = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"

	onlyClientSecret = "is not supported; OAUTHBEARER works only with a client id and a client secret"
)

// oauthLogin is what the settings of a login callback handler amount to.
type oauthLogin struct {
	request    tokenRequest
	endpoint   *dialer // has the TLS settings for the token endpoint
	extensions map[string]string
}

// oauthMechanism returns OAUTHBEARER with the client credentials grant.
func (p *properties) oauthMechanism(options map[string]string, tokens *tokenCache) (sasl.Mechanism, error) {
	var login oauthLogin
	var err error
	switch p.get(keyLoginHandler) {
	case kafkaHandler, oldKafkaHandler:
		login, err = p.kafkaLogin(p.jaasOptions(options, ""))
	case strimziHandler:
		login, err = strimziLogin(p.jaasOptions(options, "oauth."))
	default:
		err = p.errorf(keyLoginHandler, "is missing or not supported; use %s or %s", kafkaHandler, strimziHandler)
	}
	if err != nil {
		return nil, err
	}
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := tokens.get(ctx, login.request, login.endpoint)
		return oauth.Auth{Token: token, Extensions: login.extensions}, err
	}), nil
}

// kafkaLogin reads the settings of Kafka's handler. The settings that Kafka 4.1 has added take
// precedence over the JAAS options.
func (p *properties) kafkaLogin(options *properties) (l oauthLogin, err error) {
	for _, key := range slices.Sorted(maps.Keys(p.entries)) {
		if strings.HasPrefix(key, "sasl.oauthbearer.assertion.") && p.get(key) != "" {
			return l, p.errorf(key, onlyClientSecret)
		}
	}
	retrievers := []string{"", oauthPackage + "DefaultJwtRetriever", oauthPackage + "ClientCredentialsJwtRetriever"}
	if !slices.Contains(retrievers, p.get(keyRetriever)) {
		return l, p.errorf(keyRetriever, "has a class that "+onlyClientSecret)
	}
	encode := url.QueryEscape
	switch strings.ToLower(p.get(keyURLEncode)) {
	case "true":
	case "false", "":
		// As in Java, the scope "a%20b" is then two scopes, and "a&audience=b" adds a parameter.
		encode = func(s string) string { return s }
	default:
		return l, p.unsupported(keyURLEncode, "true or false")
	}
	l.request = tokenRequest{
		id:     encode(cmp.Or(p.get(keyClientID), options.get("clientId"))),
		secret: encode(cmp.Or(p.get(keyClientSecret), options.get("clientSecret"))),
		form:   "grant_type=client_credentials" + parameter("scope", encode(cmp.Or(p.get(keyScope), options.get("scope")))),
	}
	l.request.url, err = p.tokenURL(keyTokenURL)
	switch {
	case err != nil:
		return l, err
	case l.request.id == "":
		return l, p.errorf(keyClientID, "is missing; set it, or clientId in %s", keyJAAS)
	case l.request.secret == "":
		return l, p.errorf(keyClientSecret, "is missing; set it, or clientSecret in %s", keyJAAS)
	}
	l.extensions = options.extensions("extension_")
	if err := options.checkKeys(true, false); err != nil {
		return l, err
	}
	l.endpoint, err = options.tlsDialer()
	return l, err
}

// strimziLogin reads the options of Strimzi's handler, which are given without the prefix "oauth.".
func strimziLogin(options *properties) (l oauthLogin, err error) {
	const extension = "sasl.extension."
	supported := []string{
		"token.endpoint.uri", "client.id", "client.secret", "scope", "audience", "client.credentials.grant.type",
		keyTrustLocation, keyTrustCertificates, keyTrustPassword, keyTrustType, keyIdentification,
	}
	// These prefixes affect only the timing, the metrics and the log of a Java client.
	ignored := []string{
		"max.token.expiry.", "connect.timeout.", "read.timeout.", "http.", "config.id", "enable.metrics", "include.accept.header",
		"username.", "fallback.username.", "force.jsonpath.", "access.token.is.jwt", "tokens.not.jwt", "ssl.secure.random.",
	}
	for _, key := range slices.Sorted(maps.Keys(options.entries)) {
		if !slices.Contains(supported, key) && !hasAnyPrefix(key, ignored) && !strings.HasPrefix(key, extension) {
			return l, options.errorf(key, "is not supported; remove it, or "+seeReference)
		}
	}
	encoded := func(key string) string { return url.QueryEscape(options.get(key)) }
	grant := cmp.Or(encoded("client.credentials.grant.type"), "client_credentials")
	l.request = tokenRequest{
		id:     encoded("client.id"),
		secret: encoded("client.secret"),
		form: "grant_type=" + grant + parameter("scope", encoded("scope")) +
			parameter("audience", encoded("audience")),
	}
	l.request.url, err = options.tokenURL("token.endpoint.uri")
	switch {
	case err != nil:
		return l, err
	case l.request.id == "":
		return l, options.errorf("client.id", "is missing")
	case l.request.secret == "":
		return l, options.errorf("client.secret", "is missing")
	}
	l.extensions = options.extensions(extension)
	l.endpoint, err = options.tlsDialer()
	return l, err
}

// tokenURL returns the setting with the URL of the token endpoint.
func (p *properties) tokenURL(key string) (string, error) {
	u, err := url.Parse(p.get(key))
	switch {
	case p.get(key) == "":
		return "", p.errorf(key, "is missing; set it to the URL of the token endpoint")
	case err == nil && u.Scheme == "file":
		return "", p.errorf(key, "names a file, which "+onlyClientSecret)
	case err != nil || (u.Scheme != "https" && u.Scheme != "http") ||
		u.Hostname() == "" || strings.Contains(p.get(key), " "):
		return "", p.errorf(key, "is not a URL such as https://login.example.com/token")
	}
	return p.get(key), nil
}

// parameter returns the text that adds an encoded value to a form, unless the value is empty.
func parameter(name, value string) string {
	if value == "" {
		return ""
	}
	return "&" + name + "=" + value
}

// extensions returns the SASL extensions, which are the options that begin with a prefix. The
// mechanism and the broker validate them.
func (p *properties) extensions(prefix string) map[string]string {
	extensions := map[string]string{}
	for key := range p.entries {
		if name, found := strings.CutPrefix(key, prefix); found {
			extensions[name] = p.get(key)
		}
	}
	return extensions
}
