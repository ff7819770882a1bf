package serve

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/tierfs/tierfs/internal/serve/kafkaapi"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func writeFile(t *testing.T, path, content string, mode os.FileMode) {
	t.Helper()
	if err := errors.Join(os.WriteFile(path, []byte(content), mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
}

func newCertificate(host string) (certificate, key string) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{host}, NotAfter: time.Now().Add(time.Hour)}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, public, private))),
		encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private)))
}

func TestChangedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := Network{Listen: "localhost:9092", Certificate: dir + "/certificate", Key: dir + "/key", Users: dir + "/users"}
		certificate, key := newCertificate("localhost")
		writeFile(t, n.Certificate, certificate, 0o600)
		writeFile(t, n.Key, key, 0o600)
		writeFile(t, n.Users, "ann secret *", 0o600)

		var log strings.Builder
		var users kafkaapi.Users
		c := &credentials{
			Endpoint: must(n.Resolve()), log: slog.New(slog.NewTextHandler(&log, nil)),
			topics: func() []string { return []string{"orders"} }, setUsers: func(u kafkaapi.Users) { users = u },
		}
		expect := func(host, user string, lines ...string) {
			t.Helper()
			log.Reset()
			ctx, cancel := context.WithTimeout(t.Context(), 5*reloadInterval)
			defer cancel()
			c.run(ctx)

			got := log.String()
			lacks := func(line string) bool { return !strings.Contains(got, line) }
			if strings.Count(got, "\n") != len(lines) || slices.ContainsFunc(lines, lacks) || strings.Contains(got, "secret") {
				t.Errorf("got the log %q, want %q", got, lines)
			}
			names := strings.Join(slices.Collect(maps.Keys(users)), " ")
			if hosts := c.certificate.Load().Leaf.DNSNames; hosts[0] != host || names != user {
				t.Errorf("got the hosts %q and the users %q", hosts, names)
			}
		}
		expect("localhost", "")

		certificate, key = newCertificate("other.invalid")
		writeFile(t, n.Certificate, certificate, 0o600)
		writeFile(t, n.Users, "bob secret", 0o600)
		expect("localhost", "", "the previous one remains", "the previous ones remain")

		writeFile(t, n.Key, key, 0o600)
		expect("other.invalid", "", "loaded the changed certificate", "correct --advertise")

		writeFile(t, n.Users, "bob my secret orders", 0o644)
		expect("other.invalid", "bob", "loaded the changed users", "user=bob positions=[1]", "can read plain passwords")

		hash := must(bcrypt.GenerateFromPassword([]byte("my secret"), bcrypt.MinCost))
		writeFile(t, n.Users, fmt.Sprintf("eve %s orders", hash), 0o644)
		expect("other.invalid", "eve", "loaded the changed users")

		certificate, key = newCertificate("localhost")
		writeFile(t, n.Key, key, 0o600)
		writeFile(t, n.Certificate, certificate+certificate[:100], 0o600)
		expect("other.invalid", "eve", "is incomplete")

		// A server that starts has no previous certificate, so it only warns.
		log.Reset()
		starting := &credentials{Endpoint: must(n.Resolve()), log: c.log}
		starting.checkCertificate()
		if !strings.Contains(log.String(), "is incomplete") {
			t.Errorf("the startup logs %q", log.String())
		}

		time.Sleep(2 * time.Hour)
		writeFile(t, n.Certificate, certificate, 0o600)
		expect("other.invalid", "eve", "expired on")
	})
}
