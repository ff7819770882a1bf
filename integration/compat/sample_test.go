//go:build ci

package compat

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const samplePrefix = "tierfs"

// sample is the content of testdata/sample-COMMIT.tar.gz, which the binary of a release wrote, since
// 0.3.0 with compression and encryption. Its identity protects nothing else.
type sample struct {
	dir      string
	Segments map[string]map[string]string // SHA-256 of the served bytes, by volume and path
	Records  map[string]string            // SHA-256 of the output of `tierfs cat`, by its arguments

	afterMount func(*fixture.Plain) // runs before serves reads the segments; may be nil
}

// unpackSample unpacks the sample of a release. By default, tar restores only the attributes user.*.
func unpackSample(t *testing.T, commit string) sample {
	s := sample{dir: t.TempDir()}
	fixture.RunIn(t, ".", fmt.Sprintf("tar --xattrs --xattrs-include='*' -xzf testdata/sample-%s.tar.gz -C %q", commit, s.dir))
	expected, err := os.ReadFile(filepath.Join(s.dir, "expected.json"))
	if err == nil {
		err = json.Unmarshal(expected, &s)
	}
	if err != nil || len(s.Segments) == 0 {
		t.Fatalf("%+v: %v", s, err)
	}
	return s
}

// openSample unpacks the sample of a release, and compares its records.
func openSample(t *testing.T, commit string) sample {
	s := unpackSample(t, commit)
	if len(s.Records) < 2 {
		t.Fatalf("the sample has the records %v", s.Records)
	}
	for topic, want := range s.Records {
		records := fixture.RunIn(t, s.dir, fmt.Sprintf("%s cat --from %q --encryption-identity-file %q %s", fixture.Binary, s.store().URL(), s.identity(), topic))
		if got := fmt.Sprintf("%x", sha256.Sum256([]byte(records))); got != want {
			t.Errorf("the %d records of %s differ from those that the release printed", strings.Count(records, "\n"), topic)
		}
		s.checkReadReplica(t, topic, records)
	}
	return s
}

// In the sample of 0.2.0, the volume "source" is the log directory of a real Kafka, without the metadata
// log. Its segments have six records each. DeleteRecords has removed the first one of t-0, which has
// a tombstone, and the next three are evicted. The first one of local-0 is uploaded and still local.
// 0.2.0 has no `tierfs cat`, so the test knows the records' values.
func TestSampleOf020Opens(t *testing.T) {
	t.Parallel()
	s := unpackSample(t, release020)

	for topic, stored := range map[string]struct{ from, next int }{"t": {6, 24}, "local": {0, 6}} {
		records := fixture.RunIn(t, s.dir, fmt.Sprintf("%s cat --from %q %s", fixture.Binary, s.store().URL(), topic))
		offset := stored.from
		for line := range strings.Lines(records) {
			if !strings.Contains(line, fmt.Sprintf("record %d of %s ", offset, topic)) {
				t.Fatalf("offset %d of %s is %s", offset, topic, line)
			}
			offset++
		}
		if offset != stored.next {
			t.Errorf("%s ends before offset %d, want %d", topic, offset, stored.next)
		}
	}

	s.serves(t, "source")
}

// In the sample of 0.3.0, the volume "source" of the cluster c has three evicted segments of t-0, a
// chunk in its cache, and a backup with the tail and the cluster state. The volume "target" of the
// cluster d has attached t as u.
func TestSampleOf030Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release030)
	err := s.store().AwaitState(t.Context(), "c", "the topic and the group", func(state *clusterstate.State) bool {
		topic := state.TopicNamed("t")
		return topic != nil && topic.Configs["retention.ms"] == "-1" && len(state.Groups) == 1 && state.Groups[0].Offsets[0].Offset == 7
	})
	if err != nil {
		t.Error(err)
	}
	for volume := range s.Segments {
		s.serves(t, volume)
	}
}

// In the sample of 0.4.0, the volume "source" is the log directory of a real Kafka, without the
// metadata log. The group g has read 20 records of t. DeleteRecords has then moved the first 12 into
// the history, and plan.json has attached t as u with --include-removed.
func TestSampleOf040Opens(t *testing.T) {
	t.Parallel()
	openSample(t, release040).hasHistory(t, "0.4.0")
}

// The sample of 0.5.0 is like that of 0.4.0, and t-0 also has the unknown file "notes".
func TestSampleOf050Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release050)
	s.hasUnknownFile(t)
	s.hasHistory(t, "0.5.0")
}

// The sample of 0.6.0 is like that of 0.5.0, and also has the offsets.json of a read replica. There,
// the group "backfill" has read the first 5 records that remain of t.
func TestSampleOf060Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release060)
	s.hasUnknownFile(t)
	s.resumesGroup(t, "backfill", "t", 17)
	s.hasHistory(t, "0.6.0")
}

// The sample of 0.7.0 is like that of 0.6.0.
func TestSampleOf070Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release070)
	s.hasUnknownFile(t)
	s.resumesGroup(t, "backfill", "t", 17)
	s.hasHistory(t, "0.7.0")
}

// The sample of 0.8.0 is like that of 0.7.0. In addition, local-0 has an uploaded segment that is not
// evicted and has a stamp, and the directory removed-0 was removed while the broker was stopped.
func TestSampleOf080Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release080)
	s.hasUnknownFile(t)
	s.hasManualRemoval(t, "removed-0")
	s.resumesGroup(t, "backfill", "t", 17)
	s.hasHistory(t, "0.8.0")
}

// The sample of 0.9.0 is like that of 0.8.0. In addition, 0.9.0 has found damage in two uploaded
// segments of damaged-0: one was truncated to half of its batches through the mount, and one has a
// flipped bit in a record on the disk. The sample's hashes are those from before the damage.
func TestSampleOf090Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release090)
	s.hasDamage(t, "damaged-0", map[uint64]backing.Damage{0: backing.NoDamage, 6: backing.Altered, 12: backing.Corrupt})
	s.hasUnknownFile(t)
	s.hasManualRemoval(t, "removed-0")
	s.resumesGroup(t, "backfill", "t", 17)

	s.afterMount = repairDamaged
	s.hasHistory(t, "0.9.0")
}

// The sample of 0.10.0 is like that of 0.9.0. In addition, the share group "workers" has the start offset 12
// in t, the topic "untiered" has no tiering, and the packs have residue of t and local.
func TestSampleOf0100Opens(t *testing.T) {
	t.Parallel()
	s := openSample(t, release0100)
	s.hasDamage(t, "damaged-0", map[uint64]backing.Damage{0: backing.NoDamage, 6: backing.Altered, 12: backing.Corrupt})
	s.hasUnknownFile(t)
	s.hasManualRemoval(t, "removed-0")
	s.resumesGroup(t, "backfill", "t", 17)

	s.hasErasureTimes(t)
	s.hasShareGroup(t)
	s.hasFieldsOf0100(t)

	s.afterMount = repairDamaged
	s.hasHistory(t, "0.10.0")
}

// repairDamaged waits until the mount reports the damage of the topic "damaged", and repairs it.
func repairDamaged(p *fixture.Plain) {
	p.Eventually("the status reports the altered segment", func() bool {
		status, err := p.Daemon.Do(p.Ctx, "status", "--json", p.BackingDir)
		return err == nil && strings.Contains(status, fixture.SegmentsDamaged)
	})
	p.Evict("--topic", "damaged")
}

// hasErasureTimes compares the erasure times in the only tail index with those that 0.10.0 has stored.
func (s sample) hasErasureTimes(t *testing.T) {
	at := func(minute, second int) time.Time { return time.Date(2027, 1, 9, 14, minute, second, 0, time.UTC) }
	want := &tail.Erasure{
		Topics: map[string]time.Time{"local": at(34, 50), "t": at(34, 50)},
		Packs: map[tail.PackID]tail.Residue{
			0x383a7b8a16285769: {Since: at(34, 50), Unused: at(34, 53)},
			0x383a7b8a1628576a: {Since: at(34, 56)},
		},
	}

	indexes, err := s.store().Objects("/tail-", "")
	if err != nil || len(indexes) != 1 {
		t.Fatalf("the tail indexes are %v: %v", indexes, err)
	}
	for key, size := range indexes {
		location, _ := tail.ParseIndexKey(key)
		index, err := location.ReadIndex(t.Context(), s.decrypted(t), size)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(index.Erasure, want) {
			t.Errorf("the erasure times are %+v, want %+v", index.Erasure, want)
		}
		isRemoved := func(p tail.Partition) bool { return p.Name == "removed-0" && p.InLog.Equal(at(35, 14)) }
		if !slices.ContainsFunc(index.Entries(), isRemoved) {
			t.Errorf("no entry has the time at which removed-0 last had its records: %+v", index.Entries())
		}
	}
}

// hasShareGroup checks the share group in the cluster state, and in the plan that has attached t as u.
func (s sample) hasShareGroup(t *testing.T) {
	const name, start = "workers", 12
	configs := map[string]string{"share.auto.offset.reset": "earliest"}

	state := s.state(t)
	if !state.ShareGroupsRead || len(state.ShareGroups) != 1 {
		t.Fatalf("the state has the share groups %+v; read: %t", state.ShareGroups, state.ShareGroupsRead)
	}
	saved := state.ShareGroups[0]
	offset := clusterstate.Offset{TopicID: state.TopicNamed("t").ID, Offset: start}
	if saved.Name != name || !maps.Equal(saved.Configs, configs) || !slices.Contains(saved.Offsets, offset) {
		t.Errorf("the state has the share group %+v", saved)
	}

	planned := s.plan(t).Groups
	if !slices.ContainsFunc(planned, func(g attachplan.Group) bool {
		return g.Share && g.Name == name && maps.Equal(g.Configs, configs) && g.Offsets[0].Offset == start
	}) {
		t.Errorf("the plan has the groups %+v", planned)
	}
}

// hasFieldsOf0100 checks the smaller additions of 0.10.0 to the cluster state and to a volume's manifest.
func (s sample) hasFieldsOf0100(t *testing.T) {
	state := s.state(t)
	if state.Interval != 2*time.Second || !state.TopicNamed("untiered").Untiered || state.TopicNamed("t").Untiered {
		t.Errorf("the state has the interval %v and the topics %+v", state.Interval, state.Topics)
	}
	if mode := s.manifest(t).FileMode; mode != 0o644 {
		t.Errorf("the manifest has the file mode %#o", mode)
	}
}

// state returns the saved state of the cluster that the samples have since 0.4.0.
func (s sample) state(t *testing.T) (state *clusterstate.State) {
	err := s.store().AwaitState(t.Context(), fixture.ClusterNamed("own"), "a state", func(saved *clusterstate.State) bool {
		state = saved
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

// hasDamage checks what the release has recorded about the segments of a directory, by base offset.
func (s sample) hasDamage(t *testing.T, path string, want map[uint64]backing.Damage) {
	dir, err := os.Open(filepath.Join(s.dir, "source", "data", path))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	for start, damage := range want {
		if got := backing.ReadDamage(int(dir.Fd()), backing.SegmentName(start)); got != damage {
			t.Errorf("the segment at offset %d has the damage %q, want %q", start, got, damage)
		}
	}
}

// hasManualRemoval checks that the only final manifest describes the manual removal of a directory.
func (s sample) hasManualRemoval(t *testing.T, dir string) {
	finals, err := s.store().Objects("/deleted-", "")
	if err != nil || len(finals) != 1 {
		t.Fatalf("the final manifests are %v: %v", finals, err)
	}
	for key := range finals {
		m, err := bucket.ReadManifest[bucket.FinalManifest](t.Context(), s.decrypted(t), objstore.Info{Key: key})
		if err != nil || !m.Manual || m.Manifest.Path != dir {
			t.Errorf("the final manifest is %+v: %v", m, err)
		}
	}
}

// hasUnknownFile checks the content that the samples have since 0.5.0.
func (s sample) hasUnknownFile(t *testing.T) {
	unknown := s.manifest(t).Unknown
	if got := string(unknown["t-0"]["notes"].Content); got != "an unknown file\n" {
		t.Errorf("the manifest has the unknown files %+v", unknown)
	}
}

func (s sample) manifest(t *testing.T) bucket.VolumeManifest {
	key := bucket.VolumeManifestKey(samplePrefix, "source")
	manifest, err := bucket.ReadManifest[bucket.VolumeManifest](t.Context(), s.decrypted(t), objstore.Info{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	return manifest
}

// hasHistory checks the content that the samples have since 0.4.0.
func (s sample) hasHistory(t *testing.T, version string) {
	cluster := fixture.ClusterNamed("own")
	err := s.store().AwaitPoint(t.Context(), cluster, "the log start and the group", func(p *clusterstate.Point) bool {
		id := p.State.TopicNamed("t").ID
		return p.Logs[id][0].Start == 12 && p.State.TopicGroups(id)[0].Offsets[0].Offset == 20
	})
	if err != nil {
		t.Error(err)
	}
	s.decodes(t, cluster, version)
	s.preparesPlan(t, cluster)
	s.serves(t, "source") // comes last, because the mount deletes the expired history
}

// decrypted opens the sample's bucket with its keys, until the test ends.
func (s sample) decrypted(t *testing.T) *bucket.Bucket {
	bare, err := dirstore.Open(s.store().Root)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { bare.Close() })
	keys := keystore.New(keystore.Options{Store: bare, Prefix: samplePrefix, SharePrefix: samplePrefix, Settings: keystore.Settings{IdentityFile: s.identity()}})
	t.Cleanup(func() { keys.Close() })
	return bucket.New(bare, keys)
}

// decodes reads all recovery points, the status summary, and the confirmation of the plan.
func (s sample) decodes(t *testing.T, cluster, version string) {
	ctx := t.Context()
	store := s.decrypted(t)

	points, _, err := clusterstate.ListPoints(ctx, store, samplePrefix, cluster)
	if err != nil || len(points) < 2 {
		t.Errorf("%d recovery points: %v", len(points), err)
	}
	for _, listed := range points {
		if _, err := clusterstate.ReadPoint(ctx, store, listed); err != nil {
			t.Error(err)
		}
	}
	summaries, err := summary.List(ctx, store, samplePrefix)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := summary.Read(ctx, store, summaries["source"]); err != nil || got.Cluster != cluster || !strings.Contains(got.Version, version) {
		t.Errorf("the summary is %+v: %v", got, err)
	}
	plan := s.plan(t)
	if got, err := attachplan.Read(ctx, store, samplePrefix, "source", plan.ID); err != nil || got.Plan.Digest() != plan.Digest() {
		t.Errorf("the confirmation is %+v: %v", got, err)
	}
}

func (s sample) plan(t *testing.T) *attachplan.Plan {
	content, errRead := os.ReadFile(filepath.Join(s.dir, "plan.json"))
	plan, errParse := attachplan.Parse(content)
	if err := cmp.Or(errRead, errParse); err != nil {
		t.Fatal(err)
	}
	return plan
}

// preparesPlan builds u-0 again in another bucket, and compares it with the one that the release built.
func (s sample) preparesPlan(t *testing.T, cluster string) {
	store := fixture.FSStore(t)
	store.Settings = fixture.WithEncoding(store.Settings, fixture.Encoding{Identity: s.identity()})
	p := fixture.NamedPlain(t, store, "again", cluster, 1, "")
	p.Mount()
	startFakeBroker(p)
	plan := s.plan(t)
	plan.Source.Store = s.store().URL()
	content, err := plan.Marshal()
	p.Must(err)
	file := filepath.Join(t.TempDir(), "plan.json")
	p.Must(os.WriteFile(file, content, 0o600))
	_, err = p.Daemon.Do(p.Ctx, "attach", "--plan", file, p.BackingDir)
	p.Must(err)
	for name, want := range fixture.WithPrefix(s.Segments["source"], "u-0/") {
		log, err := p.ReadCold(name)
		if got := fmt.Sprintf("%x", sha256.Sum256(log)); err != nil || got != want {
			t.Errorf("%s: %d bytes, %v", name, len(log), err)
		}
	}
}

func (s sample) store() rig.Store {
	store := rig.FS(filepath.Join(s.dir, "bucket"))
	store.Identity = s.identity()
	return store
}

// identity returns the path of the sample's identity, or "" if the sample is not encrypted.
func (s sample) identity() string {
	path := filepath.Join(s.dir, "identity.key")
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// serves mounts a volume, and reads its segments from the cache that it has and then from the store.
func (s sample) serves(t *testing.T, volume string) {
	settings := strings.Replace(s.store().Settings, "[store]\n", fmt.Sprintf("[store]\nvolume = %q\ntake_ownership = true\n", volume), 1)
	p := &fixture.Plain{T: t, Ctx: t.Context(), BackingDir: filepath.Join(s.dir, volume, "data"), Store: s.store()}
	var err error
	p.Daemon, err = daemon.New(daemon.Options{
		Binary: fixture.Binary, Dir: t.TempDir(), BackingDir: p.BackingDir, Settings: fixture.WithEncoding(settings, fixture.Encoding{Compress: true, Identity: s.identity()}),
	})
	p.Must(err)
	t.Cleanup(p.Close)

	p.Mount()
	p.AwaitOwner()
	if s.afterMount != nil {
		s.afterMount(p)
	}

	for name, want := range s.Segments[volume] {
		log, err := p.ReadCold(name)
		if got := fmt.Sprintf("%x", sha256.Sum256(log)); err != nil || got != want {
			t.Errorf("%s of %s: %d bytes, %v", name, volume, len(log), err)
		}
	}
	if findings := p.Check("--deep"); len(findings) > 0 {
		t.Errorf("check --deep of %s finds %q", volume, findings)
	}
	p.Stop()
}
