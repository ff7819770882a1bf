package restore

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/manifest"
)

// unknownFiles are the broker's files for which tierfs has no rule; see manifest.UnknownScanner.
type unknownFiles struct {
	broker      *layout.Broker
	byPartition map[string]bucket.UnknownFiles
	local       bool // they are the target directory's own
}

// findUnknown takes the unknown files from the volume's manifest. It takes them from an older state
// if that is newer in this respect, or if the manifest does not record them.
func (r *run) findUnknown(kind layout.Kind, localIsNewer bool) (err error) {
	u := &r.unknownFiles
	u.broker, err = layout.Find(kind, 0)
	if err != nil {
		return err
	}
	u.local = r.Older && r.inUse() && (localIsNewer || r.volume.Unknown == nil)
	u.byPartition = map[string]bucket.UnknownFiles{}
	if u.local {
		u.byPartition = new(manifest.UnknownScanner).Scan(r.Root, u.broker)
		delete(u.byPartition, manifest.UnknownRoot) // these files stay where they are
	} else if r.Older || !r.inUse() {
		maps.Copy(u.byPartition, r.volume.Unknown)
	}
	for name, was := range r.earlier.Partitions {
		u.byPartition[name] = was.Unknown
	}
	return nil
}

// choose returns those files of a partition that are restored, and a finding that names the others.
// objection returns the reason against a file, or "".
func (u *unknownFiles) choose(partition string, objection func(name string) string) (bucket.UnknownFiles, []catalog.Finding) {
	files := maps.Clone(u.byPartition[partition])
	var omitted []string
	for _, name := range slices.Sorted(maps.Keys(files)) {
		why := cmp.Or(files[name].Omitted, objection(name))
		if why == "" && !manifest.ValidUnknown(u.broker, partition, name) {
			why = "a reserved or invalid name"
		}
		if why != "" {
			delete(files, name)
			omitted = append(omitted, fmt.Sprintf("%q (%s)", name, why))
		}
	}
	if len(omitted) == 0 {
		return files, nil
	}
	if partition == manifest.UnknownRoot {
		partition = ""
	}
	f := catalog.PartitionFinding(catalog.LeftOut, partition, "files that are not restored: %s", strings.Join(omitted, ", "))
	return files, []catalog.Finding{f}
}

// ofRoot is [unknownFiles.choose] for the files outside the partitions.
func (u *unknownFiles) ofRoot() (bucket.UnknownFiles, []catalog.Finding) {
	return u.choose(manifest.UnknownRoot, func(string) string { return "" })
}

// unknownOf is [unknownFiles.choose] for a log that is seeded.
func (r *run) unknownOf(l *catalog.Reader) (bucket.UnknownFiles, []catalog.Finding) {
	return r.unknownFiles.choose(l.Name, func(name string) string {
		if !r.rules.ownsUnknown(l) {
			return "may belong to an earlier log"
		}
		if start, _, ofSegment := segment.ParseBaseOffset(name); ofSegment && !hasSegment(l.Log, start) {
			return "its segment is not restored"
		}
		return ""
	})
}

// hasSegment reports whether a seeded log has a segment with this base offset.
func hasSegment(l *catalog.Log, start uint64) bool {
	return start == l.Next || slices.ContainsFunc(l.Segments, func(s *catalog.Segment) bool { return s.Start == start })
}

// reportUnknown names the replaced and the omitted files outside the restored partitions.
func (r *run) reportUnknown() {
	files, findings := r.unknownFiles.ofRoot()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		own, err := disk.ReadSmallFile(r.Root, name)
		if !r.Absent && err == nil && !bytes.Equal(own, files[name].Content) {
			r.note("%q is replaced by the copy in the volume's last manifest", name)
		}
	}
	for name := range r.unknownFiles.byPartition {
		_, planned := r.journal.Planned[name]
		_, local := r.local[name]
		if name != manifest.UnknownRoot && !planned && !local && !r.journal.leftOut(name) {
			_, omitted := r.unknownFiles.choose(name, func(string) string { return "its directory is not restored" })
			findings = append(findings, omitted...)
		}
	}
	r.journal.Findings = append(r.journal.Findings, findings...)
}

// writeUnknownRoot writes the files outside the partitions. A staged directory that contains a file
// replaces the existing one as a whole, so only the files below a staged metadata directory are staged.
func (r *run) writeUnknownRoot() error {
	files, _ := r.unknownFiles.ofRoot()
	metadataStaged, err := linux.Exists(r.staging, iggy.MetadataDir)
	if err != nil {
		return err
	}

	for name, f := range files {
		parent := r.Root
		if metadataStaged && strings.HasPrefix(name, iggy.MetadataDir+"/") {
			parent = r.staging
		}
		if err := r.Step.Do("root:unknown", func() error { return r.writeUnknown(parent, name, f) }); err != nil {
			return err
		}
	}
	return nil
}

// writeUnknownOf writes the files of a log into its new directory.
func (r *run) writeUnknownOf(l *catalog.Reader, dir int) error {
	files, _ := r.unknownOf(l)
	for name, f := range files {
		if err := r.writeUnknown(dir, name, f); err != nil {
			return err
		}
	}
	return nil
}

// writeUnknown writes a file below dir, and creates the directories that lead to it.
func (r *run) writeUnknown(dir int, name string, f bucket.UnknownFile) (err error) {
	if at := path.Dir(name); at != "." {
		dir, err = r.makeDirs(dir, at)
		if err != nil {
			return err
		}
		defer unix.Close(dir)
	}
	mode := f.Mode & 0o666
	if r.owner.UID == 0 || r.owner.Mode&unix.S_ISGID != 0 {
		mode |= (r.owner.Mode & 0o022) << 1 // the broker may not own the directory, so its writers may read
	}
	return r.writeFile(dir, path.Base(name), f.Content, mode)
}
