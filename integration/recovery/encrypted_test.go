//go:build nightly

package recovery

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// These strings must not be visible in an encrypted bucket.
const (
	secretValue, secretKey, secretHeader = "confidential-value", "confidential-key", "confidential-header"
	secretTail, secretMetadata           = "confidential-tail", "confidential-offset-metadata"
	secretSetting                        = "7310582946173"           // the value of retention.bytes
	secretManifest                       = "leader-epoch-checkpoint" // a partition's manifest has that file
)

// TestReplacedMachineWithoutAnIdentity replaces the only broker of a cluster that encrypts.
func TestReplacedMachineWithoutAnIdentity(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	identity := fixture.NewIdentity(t).File
	if !t.Run("original", func(t *testing.T) {
		o := fixture.BackupOptions(store, "own")
		o.Store.Identity = identity
		o.Store.Settings = fixture.WithEncoding(store.Settings, fixture.Encoding{Identity: identity})
		s := fixture.StartSite(t, o, "own")
		s.Create("empty", 1, 0) // a cluster without topics has no complete point
		s.AwaitNewPoint()
		s.Must(s.Kill())
	}) {
		return
	}

	s := fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own")
	s.Write("orders", s.Create("orders", 1, 0), false, 2400)
	s.Eventually("the status names the setting", func() (bool, error) {
		r, err := s.Daemon.Run(s.Ctx, "status", "--check", s.View())
		return r.Code == 1 && strings.Contains(r.Stdout, "encryption.identity_file"), err
	})
	s.Must(s.Broker.Stop())
	s.Must(s.Daemon.Stop()) // an unmount uploads all that it may
	for _, part := range []string{".log", "pack"} {
		objects, err := store.Objects(part, "")
		if err != nil || len(objects) > 0 {
			t.Errorf("the store has the objects %v: %v", objects, err)
		}
	}
}

// TestEncryptedBucket runs a Kafka with compression, encryption and the backup, and searches its whole
// bucket for secrets. It then loses the disk, attaches the topics to a new cluster, and deletes the
// lost volume. As a control, the new cluster turns encryption off, and the search finds every secret.
func TestEncryptedBucket(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	store.Identity = fixture.NewIdentity(t).File
	options := func(name string) rig.Options {
		o := fixture.BackupOptions(store, name)
		o.Store.Settings = fixture.WithEncoding(store.Settings, fixture.Encoding{Compress: true, Identity: store.Identity})
		o.Settings += "[housekeeping]\nmanifest_upload_interval = \"2 s\"\n"
		return o
	}
	var orders *ledger.Ledger
	var secrets map[string][]byte
	var volume string
	var records int64
	if !t.Run("disaster", func(t *testing.T) {
		s := fixture.StartSite(t, options("lost"), "lost")
		orders = s.Create("orders", 1, 0)
		s.Write("orders", orders, true, 2400)
		secrets, records = storeSecrets(s, "secrets")
		s.BackedUp("orders", orders)
		checkHidesSecrets(s, secrets)
		volume = s.Status().Volume
		s.Must(s.Kill())
	}) {
		return
	}

	s := fixture.StartSite(t, options("new"), "new")
	t.Log(s.Tierfs(s.AttachArgs(store, "lost", "--config", s.Daemon.Config(), s.View())...))
	orders = s.Attached("orders", orders, 0)
	readSecrets(s, "secrets", records)
	s.Evict()
	collectVolume(s, volume)
	s.Tierfs("cache", "drop", s.View())
	s.Matches("orders", orders)
	readSecrets(s, "secrets", records)
	s.Tierfs("check", "--deep", s.View())
	checkHidesSecrets(s, secrets)

	settings, err := os.ReadFile(s.Daemon.Config())
	s.Must(err)
	plainSettings := strings.NewReplacer("decrypt_only = false", "decrypt_only = true", `"zstd"`, `"off"`).Replace(string(settings))
	s.Must(os.WriteFile(s.Daemon.Config(), []byte(plainSettings), 0o600))
	s.Tierfs("reload", s.View())
	secrets, _ = storeSecrets(s, "control")
	found := searchBucket(s, secrets)
	for name := range secrets {
		if found[name] == "" {
			t.Errorf("the search does not find the %s in a plain bucket", name)
		}
	}
}

func secretRecord(topic string, offset int64) *kgo.Record {
	return &kgo.Record{
		Topic: topic, Key: fmt.Append(nil, secretKey, offset), Value: bytes.Repeat(fmt.Append(nil, secretValue, offset), 50),
		Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(secretHeader)}},
	}
}

// storeSecrets writes the secrets to a new topic, and waits until all of them are in the store. It
// returns them by name, with the digests of the topic's segments, and the number of records.
func storeSecrets(s *fixture.Site, topic string) (secrets map[string][]byte, records int64) {
	s.T.Helper()
	s.Create(topic, 1, 0, "config.retention.bytes="+secretSetting)
	client, err := kgo.NewClient(append(s.Options, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(64<<10))...)
	s.Must(err)
	defer client.Close()
	var all []*kgo.Record
	for records = 0; records < 2500; records++ {
		all = append(all, secretRecord(topic, records))
	}
	all[records-1].Headers = append(all[records-1].Headers, kgo.RecordHeader{Key: secretTail})
	s.Must(client.ProduceSync(s.Ctx, all...).FirstErr())
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: topic, At: 7, LeaderEpoch: -1, Metadata: secretMetadata})
	s.Must(s.Admin.CommitAllOffsets(s.Ctx, "billing", offsets))

	secrets = map[string][]byte{}
	for _, secret := range []string{secretValue, secretKey, secretHeader, secretTail, secretMetadata, secretSetting, secretManifest} {
		secrets["string "+secret] = []byte(secret)
	}
	s.Evict()
	logs := fixture.WithPrefix(fixture.Sealed(s.Segments()), topic+"-0/")
	if len(logs) < 2 {
		s.T.Fatalf("%s has the sealed segments %v", topic, logs)
	}
	for path := range logs {
		log, err := os.ReadFile(filepath.Join(s.View(), path))
		s.Must(err)
		digest := xxh3.Hash128(log).Bytes()
		secrets["digest of "+path] = digest[:]
	}
	s.Must(s.Store.AwaitRecords(s.Ctx, s.ID, topic, map[int32]int64{0: records}))
	s.Must(s.Store.AwaitGroup(s.Ctx, s.ID, "billing", topic, map[int32]int64{0: 7}))
	s.BackedUp(topic, ledger.New(1, 0)) // waits for the topic's settings
	return secrets, records
}

// readSecrets checks that a topic has the records that storeSecrets has written.
func readSecrets(s *fixture.Site, topic string, records int64) {
	s.T.Helper()
	client, err := kgo.NewClient(append(s.Options, kgo.ConsumeTopics(topic))...)
	s.Must(err)
	defer client.Close()
	for next := int64(0); next < records; {
		fetches := client.PollFetches(s.Ctx)
		s.Must(fetches.Err())
		for _, got := range fetches.Records() {
			if want := secretRecord(topic, next); got.Offset != next || !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) {
				s.T.Fatalf("%s has the key %q at offset %d; want %q", topic, got.Key, got.Offset, want.Key)
			}
			next++
		}
	}
}

// collectVolume deletes a lost volume. That must leave the store's keys.
func collectVolume(s *fixture.Site, volume string) {
	s.T.Helper()
	keys, err := s.Store.Objects("/_keys/", "")
	s.Must(err)
	own, err := s.Store.Objects("/"+volume+"/", "")
	s.Must(err)
	for key := range own { // its heartbeat has expired
		fixture.RunIn(s.T, s.Store.Root, "touch -d '1 hour ago' "+key)
	}
	s.T.Log(s.Tierfs("gc", "--config", s.Daemon.Config(), "--yes", "--volume-is-gone", volume, volume))
	if r, err := s.Daemon.Run(s.Ctx, "gc", "--config", s.Daemon.Config(), "--yes", "--volume-is-gone", "_keys", "_keys"); err != nil || r.Code == 0 {
		s.T.Errorf("gc of _keys: %+v, %v", r, err)
	}
	left, err := s.Store.Objects("/"+volume+"/", "")
	s.Must(err)
	if len(own) == 0 || len(left) > 0 || len(keys) == 0 {
		s.T.Errorf("of %d objects, gc has left %v; the keys were %v", len(own), left, keys)
	}
	after, err := s.Store.Objects("/_keys/", "")
	s.Must(err)
	fixture.Unchanged(s.T, keys, after)
}

func checkHidesSecrets(s *fixture.Site, secrets map[string][]byte) {
	s.T.Helper()
	for name, key := range searchBucket(s, secrets) {
		s.T.Errorf("%s shows the %s", key, name)
	}
}

// searchBucket returns, for each secret that it finds, the key of an object that shows it in its
// key, its metadata or its body.
func searchBucket(s *fixture.Site, secrets map[string][]byte) map[string]string {
	s.T.Helper()
	objects, err := s.Store.Objects("", "")
	s.Must(err)
	found := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		path, metadata := filepath.Join(s.Store.Root, key), make([]byte, 4096)
		body, err := os.ReadFile(path)
		n := 0
		if err == nil {
			n, err = unix.Getxattr(path, "user.tierfs", metadata)
		}
		if errors.Is(err, fs.ErrNotExist) { // the mount has deleted it meanwhile
			continue
		}
		s.Must(err)
		for _, text := range append(readings(body), []byte(key), metadata[:n]) {
			for name, secret := range secrets {
				if bytes.Contains(text, secret) || bytes.Contains(text, hex.AppendEncode(nil, secret)) {
					found[name] = key
				}
			}
		}
	}
	return found
}

var base64String = regexp.MustCompile(`"[A-Za-z0-9+/]{12,}=*"`)

// readings returns a body, what can be decompressed from it, and the base64 strings in those. A
// compressed stream may begin after a short header.
func readings(body []byte) [][]byte {
	var readers []io.Reader
	for at := range min(len(body), 64) {
		readers = append(readers, flate.NewReader(bytes.NewReader(body[at:])))
		if r, err := gzip.NewReader(bytes.NewReader(body[at:])); err == nil {
			readers = append(readers, r)
		}
		if bytes.HasPrefix(body[at:], []byte(fixture.ZstdMagic)) {
			if r, err := zstd.NewReader(bytes.NewReader(body[at:]), zstd.WithDecoderConcurrency(1)); err == nil {
				defer r.Close()
				readers = append(readers, r)
			}
		}
	}
	all := [][]byte{body}
	for _, r := range readers {
		text, _ := io.ReadAll(r) // the bytes before an error count too
		all = append(all, text)
	}
	for _, text := range all {
		for _, quoted := range base64String.FindAll(text, -1) {
			decoded, _ := base64.StdEncoding.AppendDecode(nil, bytes.Trim(quoted, `"`))
			all = append(all, decoded)
		}
	}
	return all
}
