package transport

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const truststores = "../../truststore/testdata/"

// getWith requests a page from a server whose certificate the CA has issued.
func getWith(t *testing.T, caFile, ca string) error {
	t.Helper()
	file := truststores + "server-" + ca + ".pem"
	certificate, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS, server.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{certificate}}, log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	pool, err := Transport(Options{CAFile: truststores + caFile}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.CloseIdleConnections()
	pool.TLSClientConfig.Time = func() time.Time { return certificate.Leaf.NotBefore }
	response, err := Client(pool).Get(server.URL)
	if err != nil {
		return Endpoint{Where: server.URL}.Failure(err)
	}
	return response.Body.Close()
}

func TestCAFile(t *testing.T) {
	for _, file := range []string{"negative.pem", "all.jks", "all.p12"} {
		if err := getWith(t, file, "negative"); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	for file, want := range map[string]string{
		"plain.pem": `"CN=server-brainpool", issued by "CN=brainpool"`,
		"all.p12":   "unsupported elliptic curve",
	} {
		if err := getWith(t, file, "brainpool"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", file, err, want)
		}
	}
}
