package integration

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

// TestEncryptedBucket runs a Kafka with compression, encryption and the backup, and searches its whole
// bucket for secrets. It then loses the disk, attaches the topics to a new cluster, and deletes the
// lost volume. As a control, the new cluster turns encryption off, and the search finds every secret.
func TestEncryptedBucket(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	store.Identity = newIdentity(t).file
	options := func(name string) rig.Options {
		o := backupOptions(store, name)
		o.Store.Settings = withEncoding(store.Settings, encoding{compress: true, identity: store.Identity})
		o.Settings += "[housekeeping]\nmanifest_upload_interval = \"2 s\"\n"
		return o
	}
	var orders *ledger.Ledger
	var secrets map[string][]byte
	var volume string
	var records int64
	if !t.Run("disaster", func(t *testing.T) {
		s := startSite(t, options("lost"), "lost")
		orders = s.create("orders", 1, 0)
		s.write("orders", orders, true, 2400)
		secrets, records = s.storeSecrets("secrets")
		s.backedUp("orders", orders)
		s.hides(secrets)
		volume = s.status().Volume
		s.must(s.Kill())
	}) {
		return
	}

	s := startSite(t, options("new"), "new")
	t.Log(s.tierfs(s.attachArgs(store, "lost", "--config", s.Daemon.Config(), s.View())...))
	orders = s.attached("orders", orders, 0)
	s.readsSecrets("secrets", records)
	s.evict()
	s.collects(volume)
	s.tierfs("cache", "drop", s.View())
	s.matches("orders", orders)
	s.readsSecrets("secrets", records)
	s.tierfs("check", "--deep", s.View())
	s.hides(secrets)

	settings, err := os.ReadFile(s.Daemon.Config())
	s.must(err)
	plainSettings := strings.NewReplacer("decrypt_only = false", "decrypt_only = true", `"zstd"`, `"off"`).Replace(string(settings))
	s.must(os.WriteFile(s.Daemon.Config(), []byte(plainSettings), 0o600))
	s.tierfs("reload", s.View())
	secrets, _ = s.storeSecrets("control")
	found := s.search(secrets)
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
func (s *site) storeSecrets(topic string) (secrets map[string][]byte, records int64) {
	s.t.Helper()
	s.create(topic, 1, 0, "config.retention.bytes="+secretSetting)
	client, err := kgo.NewClient(append(s.options, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(64<<10))...)
	s.must(err)
	defer client.Close()
	var all []*kgo.Record
	for records = 0; records < 2500; records++ {
		all = append(all, secretRecord(topic, records))
	}
	all[records-1].Headers = append(all[records-1].Headers, kgo.RecordHeader{Key: secretTail})
	s.must(client.ProduceSync(s.ctx, all...).FirstErr())
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: topic, At: 7, LeaderEpoch: -1, Metadata: secretMetadata})
	s.must(s.admin.CommitAllOffsets(s.ctx, "billing", offsets))

	secrets = map[string][]byte{}
	for _, secret := range []string{secretValue, secretKey, secretHeader, secretTail, secretMetadata, secretSetting, secretManifest} {
		secrets["string "+secret] = []byte(secret)
	}
	s.evict()
	logs := keep(sealed(s.segments()), topic+"-0/")
	if len(logs) < 2 {
		s.t.Fatalf("%s has the sealed segments %v", topic, logs)
	}
	for path := range logs {
		log, err := os.ReadFile(filepath.Join(s.View(), path))
		s.must(err)
		digest := xxh3.Hash128(log).Bytes()
		secrets["digest of "+path] = digest[:]
	}
	s.must(s.store.AwaitRecords(s.ctx, s.id, topic, map[int32]int64{0: records}))
	s.must(s.store.AwaitGroup(s.ctx, s.id, "billing", topic, map[int32]int64{0: 7}))
	s.backedUp(topic, ledger.New(1, 0)) // waits for the topic's settings
	return secrets, records
}

// readsSecrets checks that a topic has the records that storeSecrets has written.
func (s *site) readsSecrets(topic string, records int64) {
	s.t.Helper()
	client, err := kgo.NewClient(append(s.options, kgo.ConsumeTopics(topic))...)
	s.must(err)
	defer client.Close()
	for next := int64(0); next < records; {
		fetches := client.PollFetches(s.ctx)
		s.must(fetches.Err())
		for _, got := range fetches.Records() {
			if want := secretRecord(topic, next); got.Offset != next || !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) {
				s.t.Fatalf("%s has the key %q at offset %d; want %q", topic, got.Key, got.Offset, want.Key)
			}
			next++
		}
	}
}

// collects deletes a lost volume. That must leave the store's keys.
func (s *site) collects(volume string) {
	s.t.Helper()
	keys, err := s.store.Objects("/_keys/", "")
	s.must(err)
	own, err := s.store.Objects("/"+volume+"/", "")
	s.must(err)
	for key := range own { // its heartbeat has expired
		runIn(s.t, s.store.Root, "touch -d '1 hour ago' "+key)
	}
	s.t.Log(s.tierfs("gc", "--config", s.Daemon.Config(), "--yes", "--volume-is-gone", volume, volume))
	if r, err := s.Daemon.Run(s.ctx, "gc", "--config", s.Daemon.Config(), "--yes", "--volume-is-gone", "_keys", "_keys"); err != nil || r.Code == 0 {
		s.t.Errorf("gc of _keys: %+v, %v", r, err)
	}
	left, err := s.store.Objects("/"+volume+"/", "")
	s.must(err)
	if len(own) == 0 || len(left) > 0 || len(keys) == 0 {
		s.t.Errorf("of %d objects, gc has left %v; the keys were %v", len(own), left, keys)
	}
	after, err := s.store.Objects("/_keys/", "")
	s.must(err)
	unchanged(s.t, keys, after)
}

func (s *site) hides(secrets map[string][]byte) {
	s.t.Helper()
	for name, key := range s.search(secrets) {
		s.t.Errorf("%s shows the %s", key, name)
	}
}

// search returns, for each secret that it finds, the key of an object that shows it in its key, its
// metadata or its body.
func (s *site) search(secrets map[string][]byte) map[string]string {
	s.t.Helper()
	objects, err := s.store.Objects("", "")
	s.must(err)
	found := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		path, metadata := filepath.Join(s.store.Root, key), make([]byte, 4096)
		body, err := os.ReadFile(path)
		n := 0
		if err == nil {
			n, err = unix.Getxattr(path, "user.tierfs", metadata)
		}
		if errors.Is(err, fs.ErrNotExist) { // the mount has deleted it meanwhile
			continue
		}
		s.must(err)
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
		if bytes.HasPrefix(body[at:], []byte(zstdMagic)) {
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
