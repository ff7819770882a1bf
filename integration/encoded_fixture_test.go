package integration

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// encoding has the settings that decide how objects are stored.
type encoding struct {
	compress    bool
	identity    string // the path of an identity file, or ""
	decryptOnly bool
}

// identity is an operator's age identity.
type identity struct{ file, recipient string }

func newIdentity(t *testing.T) identity {
	t.Helper()
	file := filepath.Join(t.TempDir(), "identity.key")
	return identity{file, strings.TrimSpace(runIn(t, t.TempDir(), binary+" keys new "+file))}
}

// encoded is a log directory with one partition of compressible segments, and without a broker. Its
// settings of compression and encryption can change.
type encoded struct {
	*plain
	layout, dir string
	settings    string // the settings file without an encoding
}

const (
	// A segment has 1.2 MB, so it has several frames, and its compression needs a spool file.
	encodedBatches, encodedBatchRecords, encodedPayload = 8, 5, 30_000
	encodedRecords                                      = encodedBatches * encodedBatchRecords
)

// newEncoded returns a Kafka directory with an active segment of t-0. All such directories of a store
// are replicas of each other.
func newEncoded(t *testing.T, store rig.Store, volume string, node int) *encoded {
	return encodedOn(namedPlain(t, store, volume, "c", node, ""), "kafka")
}

// encodedOn adds the partition to a fixture that has none.
func encodedOn(p *plain, layout string) *encoded {
	settings, err := os.ReadFile(p.daemon.Config())
	p.must(err)
	e := &encoded{plain: p, layout: layout, dir: "t-0"}
	e.settings = strings.Replace(string(settings), "[mount]\n", fmt.Sprintf("[mount]\nlayout = %q\n", layout), 1)
	e.settings += "[retention]\ndefault_local_retention_age = \"unlimited\"\n" // only a command evicts
	if layout == "iggy" {
		e.dir = "streams/0/topics/0/partitions/0"
	}
	p.must(os.MkdirAll(p.path(e.dir), 0o755))
	if layout == "kafka" {
		p.write("t-0/partition.metadata", []byte("version: 0\ntopic_id: "+sourceTopicID))
		p.write("t-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
		p.write("recovery-point-offset-checkpoint", []byte("0\n1\nt 0 1000000\n"))
		p.write("replication-offset-checkpoint", []byte("0\n1\nt 0 1000000\n"))
	} else {
		e.empty()
	}
	e.configure(encoding{})
	e.seal()
	return e
}

// empty removes the files of the backing directory that newPlain has written for Kafka.
func (e *encoded) empty() {
	for _, name := range []string{"meta.properties", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		e.must(os.Remove(e.path(name)))
	}
}

// withEncoding returns the text of a settings file with the encoding added.
func withEncoding(settings string, c encoding) string {
	if c.compress {
		settings = strings.Replace(settings, "[store]\n", "[store]\ncompression = \"zstd\"\n", 1)
	}
	if c.identity != "" {
		settings += fmt.Sprintf("[encryption]\nidentity_file = %q\ndecrypt_only = %t\n", c.identity, c.decryptOnly)
	}
	return settings
}

// configure rewrites the settings file.
func (e *encoded) configure(c encoding) {
	e.must(os.WriteFile(e.daemon.Config(), []byte(withEncoding(e.settings, c)), 0o600))
}

func (e *encoded) reload(c encoding) {
	e.t.Helper()
	e.configure(c)
	e.tierfs("reload", e.source)
}

// tierfs runs a command that has to succeed.
func (e *encoded) tierfs(args ...string) string {
	e.t.Helper()
	out, err := e.daemon.Do(e.ctx, args...)
	e.must(err)
	return out
}

// seal writes a new active segment, and returns the name of the segment that this seals.
func (e *encoded) seal() (sealed string) {
	e.t.Helper()
	build, sealBatch := segmenttest.Kafka, segmenttest.KafkaSeal
	if e.layout == "iggy" {
		build, sealBatch = segmenttest.Iggy, segmenttest.IggySeal
	}
	base := uint64(len(e.logs) * encodedRecords)
	log, index, next := build(base, encodedBatches, encodedBatchRecords, encodedPayload)
	for offset, rest := base, log; offset < next; offset++ {
		rest = rest[bytes.Index(rest, segmenttest.Payload(offset, 32)):]
		for i, b := range rest[:encodedPayload] {
			rest[i] = 'a' + b%16
		}
	}
	for batch := range slices.Chunk(log, len(log)/encodedBatches) {
		sealBatch(batch)
	}
	stem := fmt.Sprintf("%s/%020d", e.dir, base)
	e.must(os.WriteFile(e.view(stem+".index"), index, 0o644))
	e.must(os.WriteFile(e.view(stem+".log"), log, 0o644))
	if e.layout == "generic" { // the quiet time is over
		e.must(os.Chtimes(e.view(stem+".log"), time.Time{}, time.Now().Add(-time.Hour)))
	}
	e.logs[stem+".log"] = log
	return fmt.Sprintf("%s/%020d.log", e.dir, base-encodedRecords)
}

// tierOut seals a segment, uploads and evicts it, and returns its name.
func (e *encoded) tierOut() string {
	e.t.Helper()
	name := e.seal()
	e.evict()
	if _, err := os.Stat(e.path(strings.TrimSuffix(name, ".log") + ".remote")); err != nil {
		e.t.Fatalf("%s is not evicted: %v", name, err)
	}
	return name
}

// uploadOf returns the key of a segment's upload without a suffix, or "".
func (e *encoded) uploadOf(name string) string {
	e.t.Helper()
	for key, marker := range e.live() {
		if strings.Contains(marker, strings.TrimSuffix(name, "log")) {
			return key
		}
	}
	return ""
}

// objectOf returns the bytes of a segment's object.
func (e *encoded) objectOf(name string) []byte {
	e.t.Helper()
	object, err := os.ReadFile(e.objectFile(name))
	e.must(err)
	return object
}

// objectFile returns the path of a segment's object.
func (e *encoded) objectFile(name string) string {
	e.t.Helper()
	upload := e.uploadOf(name)
	for key := range e.keysBelow("tierfs") {
		if upload != "" && strings.HasSuffix(key, upload[strings.LastIndexByte(upload, '-')+1:]+".log") {
			return filepath.Join(e.store.Root, key)
		}
	}
	e.t.Fatalf("%s has no object; its upload is %q", name, upload)
	return ""
}

const ageMagic, zstdMagic = "age-encryption.org/v1\n", "\x28\xb5\x2f\xfd"

// storedAs checks from outside that a segment's object has an encoding.
func (e *encoded) storedAs(name string, c encoding) {
	e.t.Helper()
	object, log := e.objectOf(name), e.logs[name]
	encrypted, compressed := bytes.HasPrefix(object, []byte(ageMagic)), len(object) < len(log)*2/3
	if encrypted != (c.identity != "" && !c.decryptOnly) || compressed != c.compress || !encrypted && !compressed && !bytes.Equal(object, log) {
		e.t.Errorf("%s has %d bytes, and its object %d that begin with %.24q; the settings were %+v", name, len(log), len(object), object, c)
	}
}

// allCold reads every segment, and evicted ones from the store.
func (e *encoded) allCold() {
	e.t.Helper()
	e.tierfs("cache", "drop", e.source)
	before := e.metric("tierfs_fetched_bytes_total")
	e.allWhole()
	if e.metric("tierfs_fetched_bytes_total") == before {
		e.t.Error("nothing was read from the store")
	}
}

func (e *encoded) passesDeepCheck() {
	e.t.Helper()
	if findings := e.check("--deep"); len(findings) > 0 {
		e.t.Errorf("check --deep finds %q", findings)
	}
}

// storedFiles returns the time and checksum of each object whose key contains one of the parts.
func (e *encoded) storedFiles(parts ...string) map[string]string {
	e.t.Helper()
	all := map[string]string{}
	for key := range e.keysBelow("tierfs") {
		if slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(key, part) }) {
			info, err := os.Stat(filepath.Join(e.store.Root, key))
			e.must(err)
			data, err := os.ReadFile(filepath.Join(e.store.Root, key))
			e.must(err)
			all[key] = fmt.Sprintf("%d %x", info.ModTime().UnixNano(), sha256.Sum256(data))
		}
	}
	return all
}

// runIn runs a shell script in dir, and returns its standard output.
func runIn(t *testing.T, dir, script string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, &stderr)
	}
	return string(out)
}
