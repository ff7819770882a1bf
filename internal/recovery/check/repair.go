package check

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// RepairOptions configure a repair.
type RepairOptions struct {
	Options
	Prefix string // store.prefix, under which the volume's owner object is stored
	// SharedDir is the key directory of the sharing group that the settings name, or empty if there
	// is none. See [bucket.GroupDir].
	SharedDir string
	// Repaired is called for each repair, with a path relative to the backing directory and a
	// description of the repair.
	Repaired func(path, done string)
	// Step is a test hook that is called before and after each durable step. An error from Step
	// aborts the repair. Step may be nil.
	Step func(name string) error
}

// repairable lists the kinds for which at least some findings can be repaired.
var repairable = []Kind{
	BadRegistry, UnknownPartition, BadIntent, BadPartition, BadMarker, BadUploaded, SizeMismatch, Hole, MissingIndex, BadIndex,
	LocalObjectMissing, LocalObjectSize, LocalObjectBytes, ReferenceMissing,
}

// Repairable reports whether [Repair] can fix some findings of this kind.
func Repairable(kind Kind) bool { return slices.Contains(repairable, kind) }

// Repair fixes the findings that can be fixed without losing data, and reports the remaining
// findings as [Run] does. The caller must hold the lock of the backing directory; see
// [backing.Lock]. A repair can be interrupted at any point and run again.
//
// Each change is either a step that a mount also takes, or it derives lost information from what
// remains: a marker from its object's metadata, a registry entry from the keys in the store, or an
// index from its uploaded copy. Repair never gives up a copy that could be the only one.
func Repair(ctx context.Context, o RepairOptions) (Result, error) {
	r := &repairer{RepairOptions: o, ctx: ctx, replaced: map[string]bool{}}
	defer r.close()
	if err := r.open(); err != nil {
		return Result{}, err
	}
	state, err := r.checkState()
	if err != nil {
		return Result{}, err
	}

	// Whatever a repair would derive from wrong settings would be wrong too.
	if slices.ContainsFunc(state, func(f Finding) bool { return f.Kind == LocationMismatch }) {
		return Run(ctx, o.Options)
	}

	if err := r.repairDisk(state); err != nil {
		return Result{}, err
	}
	return r.checkAndRepair(r.repairObject)
}

// checkAndRepair runs the whole check, and passes each finding to repair. Findings for which repair
// returns true are neither reported nor counted. It then verifies the uploads that no marker names.
func (r *repairer) checkAndRepair(repair func(Finding) bool) (Result, error) {
	r.remedies = map[string]string{}
	var left groups
	findings := int64(0)
	o := r.Options
	o.MaxPerKind = 0
	o.Report = func(f Finding) {
		if repair(f) {
			return
		}
		if remedy := r.remedies[f.Path]; remedy != "" && slices.Contains(contentKinds, f.Kind) {
			f.Remedy = remedy
		}
		findings++
		if n := left.add(f); r.MaxPerKind == 0 || n <= r.MaxPerKind {
			r.Report(f)
		}
	}
	result, err := Run(r.ctx, o)
	causes := map[Kind]string{}
	for _, g := range result.Groups {
		causes[g.Kind] = g.Cause
	}
	result.Findings, result.Groups = findings, left.finish(result.Objects)
	for i, g := range result.Groups {
		result.Groups[i].Cause = causes[g.Kind]
	}
	if err := errors.Join(r.err, err); err != nil {
		return result, err
	}
	return result, r.verifyAdoptable()
}

// repairer is the state of one repair.
type repairer struct {
	RepairOptions
	ctx context.Context
	c   *checker // checks only the disk
	id  backing.Identity

	state, intents, tombstones, partitions int // descriptors of .tierfs and its subdirectories; 0 if not open

	leftovers []leftover
	replaced  map[string]bool   // paths of the markers whose upload was replaced; they may have further findings
	remedies  map[string]string // for the markers whose upload this repair has marked, by path
	owned     *bool             // whether the store has the volume's owner object; nil until known
	err       error             // the error that stopped the repairs; the check continues
}

// leftover is a marker or an intent whose segment no longer exists.
type leftover struct {
	dir  string // relative to the backing directory
	name string
	rec  marker.Marker
}

func (r *repairer) open() (err error) {
	if err := refuseUnusable(r.Root); err != nil {
		return err
	}
	r.state, err = linux.Open(r.Root, backing.StateDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	r.tombstones, err = durable.Mkdir(r.state, backing.TombstonesDir, 0o700)
	if err != nil {
		return err
	}
	r.intents, err = durable.Mkdir(r.state, backing.IntentsDir, 0o700)
	if err != nil {
		return err
	}
	r.partitions, err = durable.Mkdir(r.state, backing.PartitionsDir, 0o700)
	if err != nil {
		return err
	}
	err = backing.ReadJSON(r.state, backing.VolumeFile, &r.id)
	if errors.Is(err, fs.ErrNotExist) {
		err = backing.CheckState(r.ctx, r.Root) // its error explains how to recover the file
	}
	return err
}

func (r *repairer) close() {
	for _, fd := range []int{r.state, r.intents, r.tombstones, r.partitions} {
		if fd > 0 {
			_ = unix.Close(fd) // only opened for reading
		}
	}
}

// step runs the durable change do between the test hooks name and name+":done".
func (r *repairer) step(name string, do func() error) error {
	if r.Step == nil {
		return do()
	}
	if err := r.Step(name); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return r.Step(name + ":done")
}

// repairDisk repairs the findings in .tierfs, and then those of each directory.
func (r *repairer) repairDisk(state []Finding) error {
	for _, f := range state {
		if err := r.repairStateFile(f); err != nil {
			return err
		}
	}
	if err := r.repairWipeGuard(); err != nil {
		return err
	}
	dirs, err := r.eachDirectory(r.repairDirectory)
	if err != nil {
		return err
	}
	return r.tombstoneLeftovers(dirs)
}

// checkState creates the checker of the disk, and returns its findings in .tierfs.
func (r *repairer) checkState() (findings []Finding, err error) {
	o := r.Options
	o.Deep = false
	o.MaxPerKind = 0
	o.Progress = func(Progress) {}
	o.Report = func(f Finding) { findings = append(findings, f) }
	r.c = &checker{Options: o, partitions: map[marker.Incarnation]bool{}}

	err = r.c.checkState()
	return findings, err
}

// eachDirectory calls visit with a descriptor and the path of each directory, and returns the paths.
func (r *repairer) eachDirectory(visit func(fd int, at string) error) ([]string, error) {
	dirs, err := r.c.directories(r.ctx)
	if err != nil {
		return nil, err
	}
	for _, at := range dirs {
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		err := inDir(r.Root, path.Join(".", at), func(fd int) error { return visit(fd, at) })
		if err != nil {
			return nil, err
		}
	}
	return dirs, nil
}

// repairWipeGuard restores the immutable attribute of the file that guards against a broker startup
// without tierfs. Copying the directory loses that attribute.
func (r *repairer) repairWipeGuard() error {
	repaired, err := backing.RepairWipeGuard(r.Root)
	if repaired {
		r.Repaired(backing.WipeGuard, "restored the file attribute \"immutable\"")
	}
	return err
}

// repairStateFile repairs a file in .tierfs.
func (r *repairer) repairStateFile(f Finding) error {
	name := path.Base(f.Path)
	switch f.Kind {
	case BadRegistry:
		inc, err := marker.ParseIncarnation(name)
		if err != nil {
			return nil
		}
		_, err = r.register(inc, "", false)
		return err
	case BadIntent:
		rec, err := backing.ParseUpload(name)
		if err == nil {
			r.leftovers = append(r.leftovers, leftover{path.Dir(f.Path), name, rec})
		}
	}
	return nil
}

// maxScans limits how often a directory is scanned. One repair may reveal another finding.
const maxScans = 3

func (r *repairer) repairDirectory(fd int, at string) error {
	for range maxScans {
		l, err := r.c.scan(fd, at)
		if err != nil {
			return err
		}
		repaired := false
		known := len(r.c.registry)
		for _, f := range l.findings {
			done, err := r.repairFile(fd, l, f)
			if err != nil {
				return err
			}
			if done != "" {
				r.Repaired(f.Path, done)
				repaired = true
			}
		}
		if !repaired && len(r.c.registry) == known {
			r.findLeftovers(fd, l)
			return r.removeTempFiles(fd, l)
		}
	}
	return nil
}

// repairFile repairs a finding about one file. It returns a description of the repair, or "" if it
// did nothing.
func (r *repairer) repairFile(fd int, l *dirScan, f Finding) (done string, err error) {
	name := path.Base(f.Path)
	switch f.Kind {
	case UnknownPartition:
		rec, err := marker.Read(fd, name)
		if err != nil {
			return "", err
		}
		// registered by the repair of another file
		if reg, known := r.c.registry[rec.Incarnation]; known && !lacksShared(reg, rec) {
			return "", nil
		}
		_, err = r.register(rec.Incarnation, l.path, rec.Shared())
		return "", err // register has reported the repair
	case BadPartition:
		return r.rebuildPartitionFile(fd, l)
	case BadMarker:
		return r.rebuildMarker(fd, l, name)
	case BadUploaded:
		return r.dropDamaged(fd, l, name)
	case SizeMismatch:
		return r.repairGrown(fd, l, name)
	case Hole:
		return r.closeHole(fd, l, name)
	case MissingIndex:
		return r.fetchSidecars(fd, name, false)
	}
	return "", nil
}

// removeTempFiles removes the temporary files of interrupted writes, as a mount does.
func (r *repairer) removeTempFiles(fd int, l *dirScan) error {
	for name := range l.files {
		if durable.IsTemp(name) {
			if err := r.step("temporary", func() error { return durable.RemoveTemp(fd) }); err != nil {
				return err
			}
			r.Repaired(path.Join(l.path, name), "removed this temporary file of tierfs")
			return nil
		}
	}
	return nil
}
