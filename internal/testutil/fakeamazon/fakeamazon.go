// Package fakeamazon imitates the regional endpoints of Amazon S3 on loopback. It is an HTTP proxy
// that serves each tunnel itself, so a client neither resolves nor contacts a host of Amazon.
package fakeamazon

import (
	"bufio"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// Server has the one bucket [s3test.Bucket].
type Server struct {
	Proxy, CAFile string // the values of store.proxy and store.ca_file
	Bucket        *s3test.Memory
	// Lookups counts the requests to the global endpoint, and LookupStatus is the status of their
	// responses. Only a status below 404 comes with the region.
	Lookups, LookupStatus atomic.Int64

	region string
	tls    *tls.Config
}

// Start starts a Server whose bucket is in a region, and stops it when t ends.
func Start(t testing.TB, region string) *Server {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	public, private, err := ed25519.GenerateKey(nil)
	must(err)
	template := &x509.Certificate{
		DNSNames: []string{"*.s3.amazonaws.com", "*.s3." + region + ".amazonaws.com"},
		NotAfter: time.Now().Add(time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(err)

	s := &Server{
		CAFile: filepath.Join(t.TempDir(), "ca.pem"),
		Bucket: s3test.StartMemory(t, s3test.Kind{Region: region}),
		region: region,
		tls:    &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}},
	}
	s.LookupStatus.Store(http.StatusForbidden)
	must(os.WriteFile(s.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o644))

	proxy := httptest.NewServer(http.HandlerFunc(s.tunnel))
	t.Cleanup(proxy.Close)
	s.Proxy = proxy.URL
	return s
}

// tunnel accepts a CONNECT, and serves one request inside it. The client sees any error.
func (s *Server) tunnel(w http.ResponseWriter, _ *http.Request) {
	raw, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	_, _ = io.WriteString(raw, "HTTP/1.1 200 OK\r\n\r\n")
	conn := tls.Server(raw, s.tls)
	defer conn.Close()

	request, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	recorder := httptest.NewRecorder()
	s.serve(recorder, request)

	response := recorder.Result()
	response.Request, response.Close = request, true
	_ = response.Write(conn)
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.Host, s.region) {
		s.Bucket.ServeHTTP(w, r)
		return
	}

	s.Lookups.Add(1)
	status := int(s.LookupStatus.Load())
	if status < http.StatusNotFound {
		w.Header().Set("x-amz-bucket-region", s.region)
	}
	w.WriteHeader(status)
}
