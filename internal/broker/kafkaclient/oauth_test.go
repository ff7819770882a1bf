package kafkaclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	oauthLines = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
	oauthJAAS  = "sasl.jaas.config=" + oauthPackage + "OAuthBearerLoginModule required "

	// Both end inside sasl.jaas.config. URL stands for the token endpoint.
	kafkaOAuth   = oauthLines + keyLoginHandler + "=" + kafkaHandler + "\n" + keyTokenURL + "=URL\n" + oauthJAAS + `clientId="a b" clientSecret="+hunter2" `
	strimziOAuth = oauthLines + keyLoginHandler + "=" + strimziHandler + "\n" + oauthJAAS +
		`oauth.token.endpoint.uri="URL" oauth.client.id="a b" oauth.client.secret="+hunter2" `
)

// authenticate returns the first message that a client with the given properties sends to a broker.
func authenticate(ctx context.Context, file string, tokens *tokenCache) (string, error) {
	p := must(parseProperties(file, string(must(readFile(file)))))
	mechanism, err := p.mechanism(tokens)
	if err != nil {
		return "", err
	}
	_, first, err := mechanism.Authenticate(ctx, "127.0.0.1:1")
	return string(first), err
}

// endpoint starts a token endpoint, and returns its URL.
func endpoint(t *testing.T, config *tls.Config, handler http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(handler)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = config
	if config != nil {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s.URL
}

// echo issues a token that describes the request.
func echo(w http.ResponseWriter, r *http.Request) {
	id, password, _ := r.BasicAuth()
	fmt.Fprintf(w, `{"access_token": %q}`, id+":"+password+" "+string(must(io.ReadAll(r.Body))))
}

func TestTokenRequest(t *testing.T) {
	const raw, encoded, grant = "a b:+hunter2 ", "a+b:%2Bhunter2 ", "grant_type=client_credentials"
	address := endpoint(t, nil, echo)
	for _, c := range [][2]string{
		{kafkaOAuth + ";", raw + grant},
		{strings.Replace(kafkaOAuth, kafkaHandler, oldKafkaHandler, 1) + `scope="x y";`, raw + grant + "&scope=x y"},
		{kafkaOAuth + `scope="x%20y&audience=z";`, raw + grant + "&scope=x%20y&audience=z"},
		{kafkaOAuth + "scope=\"x&y\";\n" + keyURLEncode + "=TRUE", encoded + grant + "&scope=x%26y"},
		{kafkaOAuth + `extension_logicalCluster="lkc-1" unknown="x";`, raw + grant + "\x01logicalCluster=lkc-1"},
		{kafkaOAuth + "scope=old;\n" + keyClientID + "=i\n" + keyClientSecret + "=s\n" + keyScope + "=new\n" +
			keyRetriever + "=" + oauthPackage + "ClientCredentialsJwtRetriever", "i:s " + grant + "&scope=new"},
		{strimziOAuth + `oauth.scope="x y" oauth.audience="z" oauth.sasl.extension.pool="p" oauth.username.claim="name";`,
			encoded + grant + "&scope=x+y&audience=z\x01pool=p"},
		{strimziOAuth + `oauth.client.credentials.grant.type="other";`, encoded + "grant_type=other"},
	} {
		file := write(t, strings.Replace(c[0], "URL", address, 1))
		got, err := authenticate(t.Context(), file, &tokenCache{})
		if want := "n,,\x01auth=Bearer " + c[1] + "\x01\x01"; got != want || err != nil || Check(file) != nil {
			t.Errorf("%s: got %q, %v, %v, want %q", c[0], got, err, Check(file), want)
		}
	}
}

// A variable that is meant for another program must not receive the secret.
func TestStrimziVariables(t *testing.T) {
	t.Setenv("OAUTH_TOKEN_ENDPOINT_URI", endpoint(t, nil, func(http.ResponseWriter, *http.Request) { t.Error("the variable was used") }))
	file := write(t, strings.Replace(strimziOAuth, "URL", endpoint(t, nil, echo), 1)+";")
	if _, err := authenticate(t.Context(), file, &tokenCache{}); err != nil {
		t.Error(err)
	}
}

func TestTokenEndpointTLS(t *testing.T) {
	address := endpoint(t, serverTLS(loopback(), tls.NoClientCert), echo)
	for text, want := range map[string]string{
		kafkaOAuth + `ssl.truststore.location="ca.pem";`:         "",
		strimziOAuth + `oauth.ssl.truststore.location="ca.pem";`: "",
		kafkaOAuth + ";\nssl.truststore.location=ca.pem":         "not trusted (see sasl.jaas.config option ssl.truststore.location)",
		strimziOAuth + ";": "not trusted (see sasl.jaas.config option oauth.ssl.truststore.location)",
	} {
		_, err := authenticate(t.Context(), write(t, strings.Replace(text, "URL", address, 1)), &tokenCache{})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestTokenRenewal(t *testing.T) {
	var issued atomic.Int32
	address := endpoint(t, nil, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"access_token": "token%d", "expires_in": 360000}`, issued.Add(1))
	})
	text := strings.Replace(kafkaOAuth, "URL", address, 1)
	file := write(t, text+";")
	var tokens tokenCache
	expect := func(when, token string) {
		if got, err := authenticate(t.Context(), file, &tokens); !strings.Contains(got, token) {
			t.Errorf("%s: got %q, %v, want %s", when, got, err, token)
		}
	}
	var connections sync.WaitGroup
	for range 5 {
		connections.Go(func() { expect("at first", "token1") })
	}
	connections.Wait()
	if left := time.Until(tokens.last.Load().renewAt).Round(time.Hour); left != 80*time.Hour {
		t.Errorf("a token for 100 hours is renewed in %v", left)
	}
	tokens.last.Load().renewAt = time.Now()
	expect("near the expiry", "token2")
	tokens.OnBrokerConnect(kgo.BrokerMetadata{}, 0, nil, io.EOF)
	expect("after a lost connection", "token2")
	tokens.OnBrokerConnect(kgo.BrokerMetadata{}, 0, nil, kerr.SaslAuthenticationFailed)
	expect("after a rejection", "token3")
	file = write(t, text+"scope=x;")
	expect("with other settings", "token4")
}

func TestTokenOutlastsFailedRenewal(t *testing.T) {
	var requests atomic.Int32
	address := endpoint(t, nil, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) > 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, `{"access_token": "token", "expires_in": 360000}`)
	})
	file := write(t, strings.Replace(kafkaOAuth, "URL", address, 1)+";")
	var tokens tokenCache
	must(authenticate(t.Context(), file, &tokens))

	tokens.last.Load().renewAt = time.Now()
	for range 2 {
		if _, err := authenticate(t.Context(), file, &tokens); err != nil || requests.Load() != 2 {
			t.Errorf("after %d requests: %v", requests.Load(), err)
		}
	}
}

func TestTokenLifetime(t *testing.T) {
	for field, want := range map[string]int32{``: 2, `, "expires_in": null`: 2, `, "expires_in": "3600"`: 1, `, "expires_in": 3600.5`: 1, `, "expires_in": 1e18`: 1} {
		var issued atomic.Int32
		address := endpoint(t, nil, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"access_token": "token%d"%s}`, issued.Add(1), field)
		})
		file := write(t, strings.Replace(kafkaOAuth, "URL", address, 1)+";")
		var tokens tokenCache
		for range 2 {
			must(authenticate(t.Context(), file, &tokens))
		}
		if issued.Load() != want {
			t.Errorf("%q: %d requests, want %d", field, issued.Load(), want)
		}
	}
}

func TestReservedExtension(t *testing.T) {
	file := write(t, strings.Replace(kafkaOAuth, "URL", endpoint(t, nil, echo), 1)+`extension_auth="hunter2";`)
	_, err := authenticate(t.Context(), file, &tokenCache{})
	if text := fmt.Sprint(err); !strings.Contains(text, `extension "auth"`) || strings.Contains(text, secret) {
		t.Errorf("got %v", err)
	}
}

func TestTokenErrors(t *testing.T) {
	respond := func(status int, body string) string {
		return endpoint(t, nil, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
	}
	closed := httptest.NewServer(nil)
	closed.Close()
	for address, want := range map[string]string{
		respond(401, `{"error": "invalid_client", "error_description": "hunter2"}`): "HTTP status 401 (invalid_client); check",
		respond(400, `{"error": "hunter2"}`):                                        "HTTP status 400; check",
		respond(502, "<p>\nhunter2"):                                                "HTTP status 502; check",
		respond(307, ""):                                                            "HTTP status 307; check",
		respond(200, "hunter2"):                                                     "not valid JSON with an access_token",
		respond(200, `{"error": "access_denied"}`):                                  "HTTP status 200 (access_denied); check",
		respond(200, `{"token": "hunter2"}`):                                        "not valid JSON with an access_token",
		closed.URL:                                                                  "connection refused",
	} {
		_, err := authenticate(t.Context(), write(t, strings.Replace(kafkaOAuth, "URL", address+"/?key=hunter2", 1)+";"), &tokenCache{})
		// A refused connection would be taken for a broker that has not started yet.
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, secret) || errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestHungTokenEndpoint(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	address := endpoint(t, nil, func(_ http.ResponseWriter, r *http.Request) {
		must(io.ReadAll(r.Body))
		cancel()
		<-r.Context().Done()
	})
	_, err := authenticate(ctx, write(t, strings.Replace(kafkaOAuth, "URL", address, 1)+";"), &tokenCache{})
	if !strings.Contains(fmt.Sprint(err), "canceled") {
		t.Errorf("got %v", err)
	}
}

func TestOAuthRefusals(t *testing.T) {
	kafka := strings.Replace(kafkaOAuth, "URL", "https://127.0.0.1:1", 1)
	strimzi := strings.Replace(strimziOAuth, "URL", "https://127.0.0.1:1", 1)
	checkRefusals(t, [][2]string{
		{oauthLines + oauthJAAS + ";", "sasl.login.callback.handler.class is missing or not supported"},
		{kafka + ";\n" + keyLoginHandler + "=io.confluent.Handler", ": sasl.login.callback.handler.class is missing or not supported"},
		{kafka + ";\nsasl.client.callback.handler.class=x", "sasl.client.callback.handler.class is not supported"},
		{kafka + "\n scope=\"x\";", "does not end with a semicolon"},
		{kafka + ";\nsasl.oauthbearer.assertion.file=f", "sasl.oauthbearer.assertion.file is not supported"},
		{kafka + ";\n" + keyRetriever + "=" + oauthPackage + "JwtBearerJwtRetriever", "retriever.class has a class that is not supported"},
		{kafka + ";\n" + keyURLEncode + "=yes", "urlencode is yes"},
		{kafka + ";\n" + keyTokenURL + "=", "endpoint.url is missing"},
		{kafka + ";\n" + keyTokenURL + "=file:///token", "names a file"},
		{kafka + ";\n" + keyTokenURL + "=https://127.0.0.1/\\\nsecret: hunter2", "is not a URL"},
		{kafka + `clientId="";`, "client.id is missing; set it, or clientId"},
		{kafka + `clientSecret="";`, "client.secret is missing; set it, or clientSecret"},
		{kafka + `ssl.cipher.suites="x";`, ": sasl.jaas.config option ssl.cipher.suites is not supported"},
		{strimzi + `oauth.refresh.token="hunter2";`, "option oauth.refresh.token is not supported"},
		{strimzi + `oauth.access.token.location="f";`, "option oauth.access.token.location is not supported"},
		{strimzi + `oauth.client.id="";`, "option oauth.client.id is missing"},
		{strimzi + `oauth.client.secret="";`, "option oauth.client.secret is missing"},
		{strimzi + `oauth.ssl.truststore.location="absent";`, "option oauth.ssl.truststore.location cannot be read"},
	})
}
