package config

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// topics checks the entries of retention.topic.
func (v *validator) topics() {
	for i := range v.cfg.Retention.Topic {
		t := &v.cfg.Retention.Topic[i]
		prefix := fmt.Sprintf("%s.%d.", topicPath, i)
		for _, k := range fields(prefix, reflect.ValueOf(t).Elem()) {
			v.keys[k.path] = k
		}
		v.must(t.Name != "", prefix+"name", "is missing", `name the topics, such as name = "orders-*"`)
		v.must(!strings.ContainsAny(t.Name, `[]{}\`), prefix+"name", "is not a valid pattern", "use * for any characters and ? for one")
		v.duration(prefix+"local_retention_age", t.LocalRetentionAge, 0, 100*year, Unlimited)
		v.duration(prefix+"history", t.History, 0, year)
		if t.Compression != "" {
			v.word(prefix+"compression", t.Compression)
		}
	}
}

// CheckStore returns an error if a setting that is required to open the store is missing.
func (c *Config) CheckStore() error {
	missing := func(path, remedy string) error {
		return &Error{Where: c.Origin("store.backend").Where, Key: path, Problem: "is missing", Remedy: remedy}
	}
	switch {
	case c.Store.Backend == "":
		return missing("store.backend", "name a store, such as --store fs:/dir or --store s3://bucket/prefix")
	case c.Store.Backend == "fs" && c.Store.FS.Path == "":
		return missing("store.fs.path", "name the store's directory, or use --store fs:/dir")
	case c.Store.Backend == "fs" && !filepath.IsAbs(c.Store.FS.Path):
		return &Error{
			Where: c.Origin("store.fs.path").Where, Key: "store.fs.path", Value: c.Store.FS.Path,
			Problem: "is not an absolute path", Remedy: "use a path that starts with /",
		}
	case c.Store.Backend == "s3" && c.Store.S3.Bucket == "":
		return missing("store.s3.bucket", "name the bucket, or use --store s3://bucket/prefix")
	case c.Store.Backend == "azure" && c.Store.Azure.Account == "":
		return missing("store.azure.account", "name the account, or use --store az://account/container/prefix")
	case c.Store.Backend == "azure" && c.Store.Azure.Container == "":
		return missing("store.azure.container", "name the container, or use --store az://account/container/prefix")
	case c.Store.Backend == "gcs" && c.Store.GCS.Bucket == "":
		return missing("store.gcs.bucket", "name the bucket, or use --store gs://bucket/prefix")
	}
	return nil
}

// Resolve makes the paths of a mount absolute, resolves symlinks in the backing directory and the
// mount point, fills in derived paths, and checks that the mount would neither cover nor expose any
// of the paths. It reads the file system but does not change it.
func (c *Config) Resolve() error {
	m := &c.Mount
	if m.Source == "" {
		return &Error{Key: "mount.source", Problem: "is missing", Remedy: "name the directory: tierfs mount DIR --store fs:/dir"}
	}
	if m.Mountpoint == "" {
		m.Mountpoint = m.Source
	}
	for _, p := range []*string{&m.Source, &m.Mountpoint} {
		clean, err := mountinfo.Clean(*p)
		if err != nil {
			return err
		}
		*p = clean
	}
	if m.Mountpoint != m.Source && within(m.Mountpoint, m.Source) {
		return &Error{
			Where: c.Origin("mount.mountpoint").Where, Key: "mount.mountpoint", Value: m.Mountpoint,
			Problem: "is inside the backing directory", Remedy: "omit it to mount over the backing directory, or choose a directory outside of it",
		}
	}
	own := filepath.Join(m.Source, ".tierfs")
	if m.StateDir == "" {
		m.StateDir = own
	}
	if c.Cache.Path == "" {
		c.Cache.Path = filepath.Join(m.StateDir, "cache")
	}
	for _, p := range []struct{ path, value string }{
		{"mount.state_dir", m.StateDir}, {"cache.path", c.Cache.Path}, {"store.fs.path", c.Store.FS.Path},
		{"kafka.command_config", c.Kafka.CommandConfig}, {"encryption.identity_file", c.Encryption.IdentityFile},
	} {
		if p.value == "" {
			continue
		}
		if err := c.outside(p.path, p.value, own); err != nil {
			return err
		}
	}
	return nil
}

// outside checks that a path is inside neither the backing directory nor the mount point, except
// for tierfs's own directory.
func (c *Config) outside(path, value, own string) error {
	wrong := func(problem, remedy string) error {
		return &Error{Where: c.Origin(path).Where, Key: path, Value: value, Problem: problem, Remedy: remedy}
	}
	if !filepath.IsAbs(value) {
		return wrong("is not an absolute path", "use a path that starts with /")
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	resolved := mountinfo.ResolveLocal(mounts, value) // a mount must start while its store hangs
	if path != "store.fs.path" && (within(value, own) || within(resolved, own)) {
		return nil
	}
	for _, dir := range []string{c.Mount.Source, c.Mount.Mountpoint} {
		if within(value, dir) || within(resolved, dir) {
			return wrong("is inside "+dir, "choose a directory outside of the mount")
		}
	}
	return nil
}

// within reports whether path is dir or lexically below dir.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}
