//go:build nightly

package recovery

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	clientSecret = "oauth-hunter2"
	oauthModule  = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "
	krb5Module   = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
)

// tokenEndpoint issues unsigned tokens, which Kafka's default validator accepts.
type tokenEndpoint struct {
	issued    atomic.Int64
	expiresIn atomic.Int64 // what the response says, in seconds; the token is valid for an hour
	expired   atomic.Bool  // makes the broker reject the token
}

func (e *tokenEndpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id, secret, _ := r.BasicAuth()
	if secret != clientSecret || r.PostFormValue("grant_type") != "client_credentials" {
		http.Error(w, fmt.Sprintf(`{"error": "invalid_client", "error_description": %q}`, secret), http.StatusUnauthorized)
		return
	}
	expiry := time.Now().Add(time.Hour)
	if e.expired.Load() {
		expiry = time.Now().Add(-time.Hour)
	}
	e.issued.Add(1)
	encode := base64.RawURLEncoding.EncodeToString
	token := encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, id, expiry.Unix())) + "."
	fmt.Fprintf(w, `{"access_token": %q, "expires_in": %d}`, token, e.expiresIn.Load())
}

// securedNode is a broker whose TLS listener has OAUTHBEARER and GSSAPI.
type securedNode struct {
	*fixture.Node
	kdc    *kafkaserver.KDC
	tokens *tokenEndpoint
	url    string // of the token endpoint
}

// A mount, attach and long-lived clients authenticate with OAuth and with Kerberos. The test sets
// environment variables, so it does not run in parallel.
func TestOAuthAndKerberos(t *testing.T) {
	kdc, err := kafkaserver.StartKDC(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kdc.Close() })
	brokerKeys, err := kdc.AddPrincipal("kafka/127.0.0.1", "aes256-sha1")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KRB5_CONFIG", kdc.Config())
	t.Setenv("CLIENT_SECRET", clientSecret)
	tokens := &tokenEndpoint{}
	tokens.expiresIn.Store(3600)
	server := httptest.NewServer(tokens)
	t.Cleanup(server.Close)

	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "secure")
	o.TLS, o.Connect = true, false
	maps.Copy(o.Broker, map[string]string{
		"listener.security.protocol.map":                 "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SASL_SSL",
		"listener.name.ssl.sasl.enabled.mechanisms":      "OAUTHBEARER,GSSAPI",
		"listener.name.ssl.oauthbearer.sasl.jaas.config": oauthModule + ";",
		"listener.name.ssl.gssapi.sasl.jaas.config":      fmt.Sprintf(`%s isInitiator=false keyTab=%q principal="kafka/127.0.0.1@%s";`, krb5Module, brokerKeys, kafkaserver.Realm),
		"sasl.kerberos.service.name":                     "kafka",
		"connections.max.reauth.ms":                      "3000",
	})
	n := securedNode{fixture.NewNode(t, o.Store, o), kdc, tokens, server.URL}
	n.Broker.AddJVMFlags("-Djava.security.krb5.conf=" + kdc.Config())
	file, err := n.ConnectSASL("unused", "unused")
	n.Must(err)
	n.Must(os.Rename(n.kafkaOAuth("${env:CLIENT_SECRET}"), file))
	n.MustUp()

	s := fixture.NewSite(n.Node, "secure")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 100)
	s.BackedUp("orders", orders)
	if issued := tokens.issued.Load(); issued < 1 || issued > 3 { // one each for the cluster state, seeding and the write mode
		t.Errorf("the mount has requested %d tokens", issued)
	}
	n.Must(os.Rename(n.kafkaOAuth("wrong-hunter2"), file))
	awaitConnection(n.Node, "the wrong secret", func(k *status.KafkaConnection) bool {
		return strings.Contains(k.Error, "HTTP status 401 (invalid_client)")
	})
	output := n.Tierfs("status", n.View())
	n.Must(os.Rename(n.kerberos("mount", "aes256-sha2"), file))
	awaitConnection(n.Node, "the connection with Kerberos", func(k *status.KafkaConnection) bool { return k.Error == "" })

	output += s.Tierfs("attach", "--from", store.URL(), "--bootstrap-server", n.Broker.SecureBootstrap(),
		"--command-config", n.kerberos("operator", "aes256-sha1"), "--rename", "orders=copy", s.View())
	s.Attached("copy", orders, 0)
	checkNoSecret(n.Node, "hunter2", output+n.Daemon.Log().Text())

	n.checkRejectedToken()
	n.checkRenewal()
}

// properties writes a client.properties file, and returns its path.
func (n securedNode) properties(lines ...string) string {
	path := filepath.Join(n.T.TempDir(), "client.properties")
	lines = append(lines, "security.protocol=SASL_SSL", "ssl.truststore.location="+n.Broker.Certificate())
	n.Must(os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func (n securedNode) kafkaOAuth(secret string) string {
	return n.properties("sasl.mechanism=OAUTHBEARER", "sasl.jaas.config="+oauthModule+`extension_pool="a";`,
		"sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
		"sasl.oauthbearer.token.endpoint.url="+n.url,
		"sasl.oauthbearer.client.credentials.client.id=tierfs", "sasl.oauthbearer.client.credentials.client.secret="+secret,
		"config.providers=env", "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider")
}

func (n securedNode) strimziOAuth() string {
	return n.properties("sasl.mechanism=OAUTHBEARER",
		"sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
		fmt.Sprintf(`sasl.jaas.config=%s oauth.token.endpoint.uri=%q oauth.client.id="tierfs" oauth.client.secret=%q;`, oauthModule, n.url, clientSecret))
}

// kerberos creates a principal, and returns its properties file.
func (n securedNode) kerberos(user, keyType string) string {
	keys, err := n.kdc.AddPrincipal(user, keyType)
	n.Must(err)
	return n.properties("sasl.mechanism=GSSAPI", "sasl.kerberos.service.name=kafka",
		fmt.Sprintf(`sasl.jaas.config=%s keyTab=%q principal="%s@%s";`, krb5Module, keys, user, kafkaserver.Realm))
}

func (n securedNode) client(file string) *kgo.Client {
	client, err := kafkaclient.New(n.Broker.SecureBootstrap(), file)
	n.Must(err)
	n.T.Cleanup(client.Close)
	return client
}

// checkRejectedToken checks that a client does not keep a token that the broker rejects.
func (n securedNode) checkRejectedToken() {
	client := n.client(n.strimziOAuth())
	n.tokens.expired.Store(true)
	if err := client.Ping(n.Ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		n.T.Errorf("with an expired token: %v", err)
	}
	n.tokens.expired.Store(false)
	n.Must(client.Ping(n.Ctx))
}

// checkRenewal checks that clients get a new token and a new ticket when their sessions end.
func (n securedNode) checkRenewal() {
	n.tokens.expiresIn.Store(1)
	ticket := regexp.MustCompile(`ISSUE: authtime \d+.* renewed@\S+ for kafka/`)
	before := n.tokens.issued.Load()
	clients := []*kgo.Client{n.client(n.strimziOAuth()), n.client(n.kerberos("renewed", "aes128-sha1"))}
	n.Eventually("the renewals", func() (bool, error) {
		for _, client := range clients {
			_, err := client.SeedBrokers()[0].RetriableRequest(n.Ctx, kmsg.NewPtrMetadataRequest())
			n.Must(err)
		}
		tickets := slices.Compact(ticket.FindAllString(n.kdc.Log().Text(), -1))
		return n.tokens.issued.Load() >= before+2 && len(tickets) >= 2, nil
	})
	n.Eventually("the end of the Kerberos library's goroutines", func() (bool, error) {
		var stacks strings.Builder
		err := pprof.Lookup("goroutine").WriteTo(&stacks, 1)
		return !strings.Contains(stacks.String(), "gokrb5"), err
	})
}
