//go:build system

package crash

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// backingState is the content of the backing directory, read without tierfs.
type backingState struct {
	names map[string]bool // all files outside .tierfs
	// files with several hard links, whose marker may be next to another link
	linked       map[string]bool
	markers      map[string]marker.Marker // by path
	prefixes     map[string]string        // the registry: key prefixes by incarnation
	incarnations map[string]string        // the incarnation by partition
	never        map[string]bool          // partitions that are not tiered
	between      []string                 // files that may exist only during a step
}

func (v *volume) readBacking() (*backingState, error) {
	b := &backingState{
		names: map[string]bool{}, linked: map[string]bool{}, markers: map[string]marker.Marker{}, prefixes: map[string]string{},
		incarnations: map[string]string{}, never: map[string]bool{},
	}
	root := v.backingPath(".")
	err := filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(root, name)
		switch {
		case err != nil:
			return err
		case e.IsDir() && rel == ".tierfs/cache":
			return fs.SkipDir
		case e.IsDir():
			return nil
		}
		return b.file(name, rel)
	})
	return b, err
}

func (b *backingState) file(name, rel string) error {
	dir, base := path.Split(rel)
	switch {
	case strings.Contains(base, ".tierfs-tmp-"), dir == ".tierfs/intents/", dir == ".tierfs/tombstones/":
		b.between = append(b.between, rel)
	case dir == ".tierfs/partitions/":
		var entry struct {
			Prefix string `json:"prefix"`
		}
		if err := readJSON(name, &entry); err != nil {
			return err
		}
		b.prefixes[base] = entry.Prefix
	case base == ".tierfs-partition":
		var state struct {
			Incarnation, Never string
		}
		if err := readJSON(name, &state); err != nil {
			return err
		}
		b.incarnations[dir], b.never[dir] = state.Incarnation, state.Never != ""
	case dir == ".tierfs/", strings.Contains(dir, "RUN-tierfs-mount-FIRST"):
	case rel == ".tierfs": // an unmount has handed the directory back to the broker
		return b.readRegistry(name)
	default:
		info, err := os.Lstat(name)
		if err != nil {
			return err
		}
		b.names[rel], b.linked[rel] = true, info.Sys().(*syscall.Stat_t).Nlink > 1
		if strings.HasSuffix(base, ".remote") || strings.HasSuffix(base, ".uploaded") {
			content, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			rec, err := marker.Parse(content)
			if err != nil {
				// it may be in the middle of a change
				return fmt.Errorf("%s: %w: %w", rel, fs.ErrNotExist, err)
			}
			b.markers[rel] = rec
		}
	}
	return nil
}

// readRegistry reads the registry in .tierfs as a file.
func (b *backingState) readRegistry(name string) error {
	var state struct {
		Files map[string][]byte `json:"files"`
	}
	if err := readJSON(name, &state); err != nil {
		return err
	}
	for at, content := range state.Files {
		if inc, ok := strings.CutPrefix(at, "partitions/"); ok {
			var entry struct {
				Prefix string `json:"prefix"`
			}
			if err := json.Unmarshal(content, &entry); err != nil {
				return err
			}
			b.prefixes[inc] = entry.Prefix
		}
	}
	return nil
}

func readJSON(name string, into any) error {
	content, err := os.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(content, into)
	}
	return err
}

// visible returns the path of a marker's segment.
func visible(markerName string) string {
	base := strings.TrimSuffix(strings.TrimSuffix(markerName, ".remote"), ".uploaded")
	if _, suffix, ok := segment.ParseBaseOffset(path.Base(base)); ok && suffix == "" {
		base += ".log"
	}
	return base
}

// stem returns an upload's key without the file suffix.
func (b *backingState) stem(rec marker.Marker) string {
	return fmt.Sprintf("%s/%020d-%s", b.prefixes[rec.Incarnation.String()], rec.Start, rec.UploadID)
}

// pending describes the work that tierfs has left, or returns "" if there is none. Every sealed
// segment must be uploaded, no transient file may remain, and the store must contain exactly the
// referenced objects.
func (v *volume) pending(b *backingState) string {
	if len(b.between) > 0 {
		return "in between: " + strings.Join(b.between, " ")
	}
	live := map[string]bool{}
	for name, rec := range b.markers {
		live[b.stem(rec)] = true
		local, remote := b.names[visible(name)], strings.HasSuffix(name, ".remote")
		if local == remote {
			return fmt.Sprintf("%s is there, its local file: %v", name, local)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.names)) {
		if v.waits(b, name) {
			return name + " is sealed and has no record"
		}
	}
	objects, err := v.store.Objects("", "")
	if err != nil {
		return err.Error()
	}
	for key := range objects {
		at := strings.TrimSuffix(key, path.Ext(key))
		// A killed probe leaves this object, which the next probe removes an hour later.
		scratch := strings.HasPrefix(key, "tierfs/probe-")
		if !live[at] && path.Base(key) != "owner" && !strings.Contains(key, "/.tierfs/") && path.Dir(key) != "tierfs/_status" && !scratch {
			return "leaked: " + key
		}
	}
	for name, rec := range b.markers {
		key := b.stem(rec)
		if size, there := objects[key+".log"]; !there || size != rec.Size {
			return fmt.Sprintf("missing: %s.log of %s", key, name)
		}
		if size, there := objects[key+".side"]; there != (rec.Flags&marker.FlagSidecar != 0) || size < rec.IndexSize {
			return fmt.Sprintf("%s.side of %s is there: %v, with %d bytes", key, name, there, size)
		}
	}
	return ""
}

// waits reports whether a file is a segment that still has to be uploaded.
func (v *volume) waits(b *backingState, name string) bool {
	dir, base := path.Split(name)
	start, suffix, ok := segment.ParseBaseOffset(base)
	if content, _ := v.ledger.of(name); !ok || suffix != ".log" || b.never[dir] || b.linked[name] || len(content) == 0 || strings.HasSuffix(dir, "-delete/") {
		return false
	}
	if _, uploaded := b.markers[dir+segment.FormatBaseOffset(start)+".uploaded"]; uploaded {
		return false
	}
	for other := range b.names { // is there a higher one?
		otherDir, otherBase := path.Split(other)
		next, suffix, ok := segment.ParseBaseOffset(otherBase)
		if ok && otherDir == dir && next > start && (suffix == ".log" || suffix == ".remote") {
			return true
		}
	}
	return false
}

// awaitIdle waits until tierfs has finished all work and the grace periods are over. It then checks
// that every object matches its segment.
func (v *volume) awaitIdle(when string) {
	v.t.Helper()
	v.must(v.checkpointLoad())

	var why string
	var b *backingState
	err := v.eventually("the end of all steps", func() (ok bool, err error) {
		if b, err = v.readBacking(); err != nil {
			why = err.Error()
			return false, err
		}
		why = v.pending(b)
		return why == "", nil
	})
	if err != nil {
		v.t.Fatalf("%s: %v: %s", when, err, why)
	}
	v.compareAll(when)
	v.check(when)
	for name, rec := range b.markers {
		wanted, there := v.ledger.of(visible(name))
		have, err := os.ReadFile(filepath.Join(v.store.Root, b.stem(rec)+".log"))
		if err != nil || !there || !bytes.Equal(have, wanted) {
			v.t.Fatalf("%s: the object of %s has %d bytes, the segment %d: %v", when, name, len(have), len(wanted), err)
		}
	}
}

// forgotten checks that after a startup, the registry has no entry for a deleted partition.
func (v *volume) forgotten() {
	v.t.Helper()
	b, err := v.readBacking()
	v.must(err)
	incarnations := map[string]bool{}
	for _, inc := range b.incarnations {
		incarnations[inc] = true
	}
	for inc := range b.prefixes {
		if !incarnations[inc] {
			v.t.Errorf("the registry still has incarnation %s, which no partition has", inc)
		}
	}
	for dir, inc := range b.incarnations {
		if _, there := b.prefixes[inc]; inc != "" && !there {
			v.t.Errorf("the registry does not have incarnation %s of %s", inc, dir)
		}
	}
}
