// Package location describes which object store to use and how to reach it: the settings of each
// backend, and their short form as a URL. The package does no I/O; package backend opens a
// store.
package location

import (
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
)

// ParseURL parses the argument of `--store`: fs:/dir, s3://bucket/prefix, gs://bucket/prefix or
// az://account/container/prefix. The result has only the fields that the URL specifies; Prefix is
// "" if the URL has no prefix.
func ParseURL(raw string) (Config, error) {
	scheme, rest, ok := strings.Cut(raw, ":")
	if !ok {
		return Config{}, fmt.Errorf("store %q has no scheme to identify the kind of store", redact(raw))
	}
	switch scheme = strings.ToLower(scheme); scheme {
	case "fs":
		return parseFS(raw, rest)
	case "s3", "gs", "az":
		return parseBucket(raw, scheme, rest)
	case "http", "https":
		return Config{}, fmt.Errorf("store %q: a server's address is a separate setting, such as store.s3.endpoint", redact(raw))
	}
	return Config{}, fmt.Errorf("store %q: unknown scheme; the schemes are fs, s3, gs and az", redact(raw))
}

func parseFS(raw, rest string) (Config, error) {
	dir := rest
	if after, ok := strings.CutPrefix(rest, "//"); ok {
		dir = after
	}
	if !path.IsAbs(dir) {
		return Config{}, fmt.Errorf("store %q: the directory must be absolute, as in fs:/dir", redact(raw))
	}
	return Config{Backend: "fs", FS: FS{Path: path.Clean(dir)}}, nil
}

func parseBucket(raw, scheme, rest string) (Config, error) {
	u, err := url.Parse(raw)
	if err != nil || !strings.HasPrefix(rest, "//") || u.Host == "" {
		return Config{}, fmt.Errorf("store %q: no bucket; use the form %s://bucket/prefix", redact(raw), scheme)
	}
	if u.User != nil || u.RawQuery != "" || u.Fragment != "" || u.Port() != "" {
		return Config{}, fmt.Errorf("store %q: the URL takes only a bucket and a prefix; credentials and endpoint are separate settings", redact(raw))
	}
	c := Config{Prefix: strings.Trim(u.Path, "/")}
	switch scheme {
	case "s3":
		c.Backend, c.S3.Bucket = "s3", u.Host
	case "gs":
		c.Backend, c.GCS.Bucket = "gcs", u.Host
	case "az":
		c.Backend, c.Azure.Account = "azure", u.Host
		c.Azure.Container, c.Prefix, _ = strings.Cut(c.Prefix, "/")
		if c.Azure.Container == "" {
			return Config{}, fmt.Errorf("store %q: no container; use the form az://account/container/prefix", redact(raw))
		}
	}
	if c.Prefix != "" {
		if err := objstore.CheckKey(c.Prefix); err != nil {
			return Config{}, fmt.Errorf("store %q: %w", redact(raw), err)
		}
	}
	return c, nil
}

// redact hides the text before an @ and after a ?, where a user may have put credentials or a
// signature.
func redact(raw string) string {
	if before, _, ok := strings.Cut(raw, "?"); ok {
		raw = before + "?***"
	}
	i := strings.LastIndex(raw, "@")
	if i < 0 {
		return raw
	}
	if scheme, _, ok := strings.Cut(raw[:i], "://"); ok && !strings.Contains(scheme, ":") {
		return scheme + "://***" + raw[i:]
	}
	return "***" + raw[i:]
}
