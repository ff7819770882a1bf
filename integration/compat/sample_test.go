//go:build ci

package compat

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// sample is the content of testdata/sample-4cca2ff.tar.gz, which the binary of 0.3.0 wrote with
// compression and encryption. Its identity protects nothing else.
//
// The volume "source" of the cluster c has three evicted segments of t-0, a chunk in its cache, and
// a backup with the tail and the cluster state. The volume "target" of the cluster d has attached t
// as u.
type sample struct {
	dir      string
	Segments map[string]map[string]string // SHA-256 of the served bytes, by volume and path
	Records  map[string]string            // SHA-256 of the output of `tierfs cat`, by topic
}

func TestReleasedSampleOpens(t *testing.T) {
	t.Parallel()
	s := sample{dir: t.TempDir()}
	fixture.RunIn(t, ".", fmt.Sprintf("tar --xattrs -xzf testdata/sample-%s.tar.gz -C %q", release030, s.dir))
	expected, err := os.ReadFile(filepath.Join(s.dir, "expected.json"))
	if err == nil {
		err = json.Unmarshal(expected, &s)
	}
	if err != nil || len(s.Segments) != 2 || len(s.Records) != 2 {
		t.Fatalf("%+v: %v", s, err)
	}
	for topic, want := range s.Records {
		records := fixture.RunIn(t, s.dir, fmt.Sprintf("%s cat --from %q --encryption-identity-file %q %s", fixture.Binary, s.store().URL(), s.identity(), topic))
		if got := fmt.Sprintf("%x", sha256.Sum256([]byte(records))); got != want {
			t.Errorf("the %d records of %s differ from those that 0.3.0 printed", strings.Count(records, "\n"), topic)
		}
	}
	err = s.store().AwaitState(t.Context(), "c", "the topic and the group", func(state *clusterstate.State) bool {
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

func (s sample) store() rig.Store {
	store := rig.FS(filepath.Join(s.dir, "bucket"))
	store.Identity = s.identity()
	return store
}

func (s sample) identity() string { return filepath.Join(s.dir, "identity.key") }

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
	for _, from := range []string{"cache", "store"} {
		for name, want := range s.Segments[volume] {
			log, err := p.ReadCold(name)
			if got := fmt.Sprintf("%x", sha256.Sum256(log)); err != nil || got != want {
				t.Errorf("%s of %s, from the %s: %d bytes, %v", name, volume, from, len(log), err)
			}
		}
		if from == "cache" && p.Metric("tierfs_cache_hits_total") == 0 {
			t.Errorf("nothing was read from the cache of %s", volume)
		}
		_, err := p.Daemon.Do(p.Ctx, "cache", "drop", p.BackingDir)
		p.Must(err)
	}
	if findings := p.Check("--deep"); len(findings) > 0 {
		t.Errorf("check --deep of %s finds %q", volume, findings)
	}
	p.Stop()
}
