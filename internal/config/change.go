package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Effect tells when a changed setting takes effect.
type Effect int

// The times at which a setting can take effect.
const (
	AtOnce    Effect = iota // at a reload
	AtUpgrade               // at the first takeover after a reload, such as `tierfs upgrade`
	AtMount                 // at the next mount
)

// atOnce lists the settings that a daemon applies while it is running.
var atOnce = []string{
	"retention.tiered_storage", "retention.default_local_retention_age", "retention.default_local_retention_size", topicPath,
	"retention.disk_high_percent", "retention.disk_low_percent", "retention.accept_risks",
	"upload.bandwidth", "upload.concurrency", "fetch.bandwidth", "fetch.concurrency",
	"cache.size", "cache.size_percent", "cache.max_objects", "cache.keep_scans",
	"store.ca_file", "store.proxy", "store.connection_idle_timeout", "store.s3.access_key", "store.s3.secret_key", "store.s3.credentials_source",
	"store.s3.role_arn", "store.s3.external_id", "store.gcs.credentials_file", "store.azure.account_key",
	"mount.disk_pacing", "store.compression", "backup.history", "log.level", "admin.listen",
}

// backupEnabledPath is the key whose explicit default has another meaning than its absence.
const backupEnabledPath = "backup.enabled"

// BackupUnset reports whether the backup is off only because nothing sets backup.enabled. That can be
// a mistake, so a volume that has had the backup does not delete it at once.
func (c *Config) BackupUnset() bool {
	return !c.Backup.Enabled && c.Origin(backupEnabledPath).Source == FromDefault
}

// EffectOf returns the effect of a key.
func EffectOf(path string) Effect {
	table, _, _ := strings.Cut(path, ".")
	switch {
	case slices.Contains(atOnce, path), table == "prices", table == "encryption", strings.HasPrefix(path, "kafka.accept_plans"):
		return AtOnce
	case path == "store.verify_uploads", path == "store.s3.storage_class":
		return AtUpgrade
	case table == "mount", table == "store", path == "cache.path", path == "cache.chunk_size", path == "log.file":
		return AtMount
	}
	return AtUpgrade
}

// Change describes a setting whose value has changed.
type Change struct {
	Path     string
	From, To string // in the file's syntax; "***" for a secret
	Effect   Effect
}

// Fixed returns the settings with the effect AtMount, including secrets. It omits the values that
// Resolve fills in later.
func (c *Config) Fixed() map[string]string {
	fixed := make(map[string]string)
	for _, k := range c.keys() {
		if EffectOf(k.path) == AtMount {
			fixed[k.path] = k.quoted()
		}
	}
	return fixed
}

// Changes lists the settings that differ in to. fixed is the result of Fixed at the time of the
// mount; if it is nil, settings with the effect AtMount are not compared.
func (c *Config) Changes(to *Config, fixed map[string]string) []Change {
	var list []Change
	now := c.keys()
	for i, next := range to.keys() {
		change := Change{Path: next.path, From: c.inLine(now[i]), To: to.inLine(next), Effect: EffectOf(next.path)}
		if change.Effect == AtMount {
			was, known := fixed[next.path]
			if !known || was == next.quoted() {
				continue
			}
			change.From = next.shown(was)
		} else if change.From == change.To && reflect.DeepEqual(now[i].field.Interface(), next.field.Interface()) {
			continue
		}
		list = append(list, change)
	}
	return list
}

// inLine formats the value of one of c's keys for a message.
func (c *Config) inLine(k key) string {
	if k.path == backupEnabledPath && c.BackupUnset() {
		return "(not set)"
	}

	topics, ok := k.field.Interface().([]Topic)
	if !ok {
		return k.shown(k.quoted())
	}
	var entries []string
	for i, t := range topics {
		entry := fmt.Sprintf("%s: %s, %s", t.Name, t.LocalRetentionAge, t.LocalRetentionSize)
		switch {
		case !t.TieredStorage:
			entry = t.Name + ": not tiered"
		case c.inheritsSize(i):
			entry += " per partition"
		}
		if t.TieredStorage && t.EvictCompacted {
			entry += ", also if compacted"
		}
		if t.TieredStorage && t.Compression != "" {
			entry += ", compression " + t.Compression
		}
		if t.TieredStorage && (t.History != c.Backup.History || t.History != defaultHistory) {
			entry += ", history " + t.History.String()
		}
		entries = append(entries, entry)
	}
	return "[" + strings.Join(entries, "; ") + "]"
}

// With returns a copy of c with the values of to, for those changes that take effect no later than
// latest.
func (c *Config) With(to *Config, changes []Change, latest Effect) *Config {
	next := *c
	next.origins = make(map[string]Origin)
	maps.Copy(next.origins, c.origins)
	into, from := next.keys(), to.keys()
	for _, change := range changes {
		i := slices.IndexFunc(into, func(k key) bool { return k.path == change.Path })
		if change.Effect > latest || i < 0 {
			continue
		}
		into[i].field.Set(from[i].field)
		next.takeOrigins(to, change.Path)
	}
	return &next
}

// takeOrigins copies the origins of a key, and of the keys in its entries, from another Config.
func (c *Config) takeOrigins(from *Config, key string) {
	within := func(path string, _ Origin) bool { return path == key || strings.HasPrefix(path, key+".") }
	maps.DeleteFunc(c.origins, within)
	for path, origin := range from.origins {
		if within(path, origin) {
			c.origins[path] = origin
		}
	}
}
