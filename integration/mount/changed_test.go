//go:build system

package mount

import (
	"bytes"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// shellChanges are commands that change the segment $1, by the name of the topic that suffers them.
func shellChanges() map[string]string {
	return map[string]string{
		"emptied":     `truncate -s 0 "$1"`,
		"torn":        `truncate -s 15000 "$1"`,
		"appended":    `echo text >>"$1"`,
		"overwritten": `dd if=/dev/zero of="$1" bs=4096 seek=2 count=3 conv=notrunc`,
		"copied":      `cp /etc/passwd "$1"`,
		"replaced":    `echo text >"$1~" && mv "$1~" "$1"`,
	}
}

// TestEvictRepairsChangedSegments changes uploaded and evicted segments while a broker holds them open
// and has them in the page cache. After `tierfs evict`, the same descriptors read the original bytes.
func TestEvictRepairsChangedSegments(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"through", "writeback"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			changes := shellChanges()
			for topic, command := range shellChanges() {
				changes["held"+topic] = command
			}
			topics := slices.Sorted(maps.Keys(changes))
			p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), fixture.ShortGraceSettings, topics...)
			p.MountAs(mode)
			p.Evict()
			uploads := p.Live()

			var partitions []string
			files := map[string]*os.File{}
			for _, topic := range topics {
				name := p.SegmentsIn(topic)[1]
				files[name] = holdOpen(p, name)
				if out, err := exec.Command("sh", "-c", changes[topic], "sh", p.View(name)).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", topic, err, out)
				}
				if got, err := os.ReadFile(p.View(name)); err != nil || bytes.Equal(got, p.Logs[name]) {
					t.Fatalf("%s does not have the change: %v", name, err)
				}
				partitions = append(partitions, topic+"-0")
			}
			awaitDamage(p, partitions...)

			p.KillDaemon() // the successor must know of the damage, too
			awaitDamage(p, partitions...)
			wantExit(p, 0, "would repair 12 segments", "evict", "--dry-run")
			awaitDamage(p, partitions...)

			downloaded := p.Metric("tierfs_store_bytes_total", "op", "get")
			wantExit(p, 0, "repaired 12 segments", "evict")
			if n := p.Metric("tierfs_store_bytes_total", "op", "get") - downloaded; n >= float64(len(p.Logs[topics[0]+"-0"+log])) {
				t.Errorf("the repair has downloaded %v bytes", n)
			}

			wantNoDamage(p)
			wantUploads(p, uploads)
			for name, f := range files {
				wantThroughCache(p, f, name)
				wantThroughCache(p, holdOpen(p, name), name)
			}
			p.VerifyAll()
		})
	}
}

// TestCrashLeavesShortSegments is a crash after which uploaded segments are empty or torn, on a volume
// without the backup. The store has the only good copies.
func TestCrashLeavesShortSegments(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "heldempty", "heldtorn")
	p.Mount()
	p.Evict()
	uploads := p.Live()
	p.Must(p.Daemon.Kill())

	empty, torn := p.SegmentsIn("heldempty")[1], p.SegmentsIn("heldtorn")[1]
	p.Must(os.Truncate(p.Path(empty), 0))
	p.Must(os.Truncate(p.Path(torn), 15000))
	p.Mount()

	// A torn file cannot be what an operator has wanted, so it is repaired without asking.
	p.Eventually("the torn segment is repaired", func() bool { return isEvicted(p, torn) })
	p.VerifySegment(torn)
	awaitDamage(p, "heldempty-0")

	// Kafka would serve the size that it has loaded, and truncate the file to it at its shutdown.
	broker := holdOpen(p, empty)
	p.Eventually("the status says that the broker must stop", func() bool {
		return strings.Contains(awaitDamage(p, "heldempty-0").Fix, "stop the broker")
	})
	wantExit(p, 1, "stop the broker", "evict")
	p.Must(broker.Close())

	p.Eventually("the broker has stopped", func() bool { return !strings.Contains(awaitDamage(p, "heldempty-0").Fix, "stop the broker") })
	wantExit(p, 0, "repaired 1 segment", "evict")
	wantNoDamage(p, "needs-attention") // it says to check the disk
	wantUploads(p, uploads)
	p.VerifyAll()
}

// TestKeepLocalGivesUpTheObject follows the manual for an operator who has wanted the change.
func TestKeepLocalGivesUpTheObject(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "a", "held")
	p.Mount()
	p.Evict()
	name, intact := p.SegmentsIn("a")[1], p.SegmentsIn("a")[2]
	var upload string
	for key, marker := range p.Live() {
		if strings.Contains(marker, strings.TrimSuffix(name, "log")) {
			upload = key
		}
	}

	p.Logs[name] = p.Logs[name][:len(p.Logs[name])/2] // four of its eight batches
	p.Must(os.Truncate(p.View(name), int64(len(p.Logs[name]))))
	awaitDamage(p, "a-0")
	wantExit(p, 1, "is mounted", "check", "--repair", "--keep-local", name)
	p.Stop()

	config := "--config=" + p.Daemon.Config()
	wantExit(p, 1, "repair.md#damaged-segments", "check", config)
	wantExit(p, 2, "--repair", "check", config, "--keep-local", name)
	wantExit(p, 1, "is not a segment", "check", config, "--repair", "--keep-local", "../"+name)
	wantExit(p, 1, "is not a local segment", "check", config, "--repair", "--keep-local", intact)
	wantExit(p, 1, "has not changed", "check", config, "--repair", "--keep-local", p.SegmentsIn("held")[0])
	wantExit(p, 0, "gave up its object", "check", config, "--repair", "--keep-local", p.View(name))

	p.Mount()
	p.Evict()
	p.Eventually("the object is deleted", func() bool { return !p.Has(upload) })
	if !isEvicted(p, name) {
		t.Error("the changed segment is not evicted")
	}
	p.VerifyAll()
	wantNoDamage(p)
}

// TestEvictionDropsDamagedPages flips a bit that no stamp reveals, after which a consumer reads it.
func TestEvictionDropsDamagedPages(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "held")
	p.Mount()
	p.Evict()
	name := p.SegmentsIn("held")[0]
	flipBehindMount(p, name, 5000)

	broker := holdOpen(p, name)
	if got, err := io.ReadAll(broker); err != nil || bytes.Equal(got, p.Logs[name]) {
		t.Fatalf("the broker does not read the damage: %v", err)
	}
	wantExit(p, 1, "does not match the checksum", "check", "--deep")

	p.Eventually("the segment is repaired", func() bool { return isEvicted(p, name) })
	wantThroughCache(p, broker, name)
}

// TestEndOfTieringKeepsTheObjectOfADamagedSegment checks that `rehydrate --off`, which deletes all
// objects, does not delete the only good copy.
func TestEndOfTieringKeepsTheObjectOfADamagedSegment(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "held")
	p.Mount()
	p.Evict()
	name := p.SegmentsIn("held")[1]
	p.Must(os.Truncate(p.View(name), 0))

	wantExit(p, 1, "damaged", "rehydrate", "--off")
	wantExit(p, 0, "repaired 1 segment", "evict")
	wantExit(p, 0, "", "rehydrate", "--off")
	if left := p.Live(); len(left) > 0 {
		t.Errorf("the markers still name %v", left)
	}
	p.VerifyAll()
}
