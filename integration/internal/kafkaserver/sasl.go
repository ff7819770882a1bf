package kafkaserver

import (
	"fmt"
	"os"
	"path/filepath"
)

// Admin and AdminPassword are the credentials of the super user of [SASLProperties].
const (
	Admin         = "admin"
	AdminPassword = "admin-hunter2"
)

// SASLProperties returns server properties that turn the listener of Config.TLS into a SASL_SSL
// listener with PLAIN and SCRAM-SHA-512, and enable the StandardAuthorizer. Clients of the plaintext
// listener remain super users.
func SASLProperties() map[string]string {
	const module = "org.apache.kafka.common.security."
	return map[string]string{
		"listener.security.protocol.map":                   "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SASL_SSL",
		"listener.name.ssl.sasl.enabled.mechanisms":        "PLAIN,SCRAM-SHA-512",
		"listener.name.ssl.plain.sasl.jaas.config":         fmt.Sprintf("%splain.PlainLoginModule required user_%s=%q;", module, Admin, AdminPassword),
		"listener.name.ssl.scram-sha-512.sasl.jaas.config": module + "scram.ScramLoginModule required;",
		"authorizer.class.name":                            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                                      "User:ANONYMOUS;User:" + Admin,
	}
}

// SecureBootstrap is the address of the listener of Config.TLS.
func (b *Broker) SecureBootstrap() string { return b.secure }

// ClientProperties writes a client.properties file for the listener of [SASLProperties], and returns
// its path. [Admin] authenticates with PLAIN, and any other user with SCRAM-SHA-512.
func (b *Broker) ClientProperties(user, password string) (string, error) {
	mechanism, module := "SCRAM-SHA-512", "scram.ScramLoginModule"
	if user == Admin {
		mechanism, module = "PLAIN", "plain.PlainLoginModule"
	}
	const text = `security.protocol=SASL_SSL
sasl.mechanism=%s
sasl.jaas.config=org.apache.kafka.common.security.%s required \
    username=%q password=%q;
ssl.truststore.type=PEM
ssl.truststore.location=%s
`
	path := filepath.Join(b.config.Dir, user+".properties")
	return path, os.WriteFile(path, fmt.Appendf(nil, text, mechanism, module, user, password, b.Certificate()), 0o600)
}
