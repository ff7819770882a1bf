package serve

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/serve/kafkaapi"
)

// reloadInterval is the time between two checks of the certificate's and the users' files.
const reloadInterval = 2 * time.Second

// certificate is a certificate chain with its key.
type certificate struct {
	tls.Certificate
	defect error // why clients refuse the chain although crypto/tls accepts it, or nil
}

func (n Network) readCertificate() (*certificate, error) {
	chain, err := human.ReadFile(n.Certificate, human.MaxSettings)
	if err != nil {
		return nil, fmt.Errorf("--tls-cert: %w", err)
	}
	key, err := human.ReadFile(n.Key, human.MaxSettings)
	if err != nil {
		return nil, fmt.Errorf("--tls-key: %w", err)
	}
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err != nil {
		return nil, fmt.Errorf("--tls-cert %s with --tls-key %s: %w", n.Certificate, n.Key, err)
	}

	c := &certificate{Certificate: pair}
	switch expiry := pair.Leaf.NotAfter; {
	case isTruncatedPEM([]byte(chain)):
		c.defect = fmt.Errorf("--tls-cert %s: the last PEM block is incomplete; copy the file again", n.Certificate)
	case time.Now().After(expiry):
		c.defect = fmt.Errorf("--tls-cert %s: the certificate expired on %s; renew it", n.Certificate, expiry.Format(time.DateOnly))
	}
	return c, nil
}

func isTruncatedPEM(content []byte) bool {
	for {
		block, rest := pem.Decode(content)
		if block == nil {
			return bytes.Contains(rest, []byte("-----BEGIN"))
		}
		content = rest
	}
}

func (n Network) readUsers() (kafkaapi.Users, error) {
	if n.Users == "" {
		return nil, nil
	}
	content, err := human.ReadFile(n.Users, human.MaxSettings)
	if err != nil {
		return nil, fmt.Errorf("--users: %w", err)
	}
	users, err := kafkaapi.ParseUsers(content)
	if err != nil {
		return nil, fmt.Errorf("--users %s: %w", n.Users, err)
	}
	return users, nil
}

// credentials keeps the certificate and the users of a running server up to date.
type credentials struct {
	Endpoint
	log      *slog.Logger
	topics   func() []string
	setUsers func(kafkaapi.Users)
}

// run applies changed files until ctx ends.
func (c *credentials) run(ctx context.Context) {
	ticker := time.NewTicker(reloadInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		if c.certificateFiles.haveChanged() {
			c.reloadCertificate()
		}
		if c.usersFile.haveChanged() {
			c.reloadUsers()
		}
	}
}

func (c *credentials) reloadCertificate() {
	changed, err := c.flags.readCertificate()
	if err == nil {
		err = changed.defect
	}
	if err != nil {
		c.log.Error("cannot load the changed certificate, so the previous one remains", "err", err)
		return
	}

	c.certificate.Store(changed)
	c.log.Info("loaded the changed certificate", "expires", changed.Leaf.NotAfter)
	c.checkCertificate()
}

func (c *credentials) reloadUsers() {
	users, err := c.flags.readUsers()
	if err != nil {
		c.log.Error("cannot load the changed users, so the previous ones remain", "err", err)
		return
	}
	c.setUsers(users)
	c.log.Info("loaded the changed users", "users", len(users))
	c.checkUsers(users)
}

// checkCertificate logs what would otherwise show only as a puzzling error of a client.
func (c *credentials) checkCertificate() {
	if c.certificate == nil {
		return
	}
	current := c.certificate.Load()
	if current.defect != nil {
		c.log.Warn("clients may refuse the certificate", "err", current.defect)
	}

	host := c.peers.All[c.peers.Own].Host
	if err := current.Leaf.VerifyHostname(host); err != nil {
		c.log.Warn("clients may refuse the certificate; add the advertised host to its subject alternative names, or correct --advertise", "err", err)
	}
}

func (c *credentials) checkUsers(users kafkaapi.Users) {
	topics := c.topics()
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if positions := users.UnmatchedGlobs(name, topics); positions != nil {
			c.log.Warn("some globs of a user match no served topic yet; if they are words of its password, use a bcrypt hash, because a password ends at the first space",
				"user", name, "positions", positions)
		}
	}

	// The file's group does not count: that is how systemd and Kubernetes pass secrets.
	const readableByOthers = 0o004
	info, err := os.Stat(c.flags.Users)
	if err == nil && info.Mode()&readableByOthers != 0 && users.HasPlainPasswords() {
		c.log.Warn("other users of this machine can read plain passwords; run `chmod o-r` on the file, or use bcrypt hashes", "file", c.flags.Users)
	}
}

// watchedFiles detects changes of files that belong together.
type watchedFiles struct {
	paths        []string
	loaded, seen [sha256.Size]byte // versions
}

// watchFiles watches nothing unless all paths are regular files. A pipe can be read only once.
func watchFiles(paths ...string) watchedFiles {
	w := watchedFiles{paths: paths}
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			w.paths = nil
		}
	}
	w.loaded = w.version()
	return w
}

func (w *watchedFiles) version() [sha256.Size]byte {
	var all []byte
	for _, path := range w.paths {
		content, err := human.ReadBytes(path, human.MaxSettings)
		all = fmt.Appendf(all, "%q %v", content, err)
	}
	return sha256.Sum256(all)
}

// haveChanged reports each new version once, when two calls in a row have seen it. That skips a
// half-written file, and a certificate whose key is yet to be replaced.
func (w *watchedFiles) haveChanged() bool {
	before := w.seen
	w.seen = w.version()
	if w.seen != before || w.seen == w.loaded {
		return false
	}
	w.loaded = w.seen
	return true
}
