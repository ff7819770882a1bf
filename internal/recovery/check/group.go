package check

import (
	"path"

	"github.com/tierfs/tierfs/internal/volume/history"
)

// Kind classifies findings. Its values are stable, because scripts may rely on them.
type Kind string

// The kinds of findings.
const (
	BadState Kind = "state" // a file in .tierfs is missing or damaged
	// the settings name a different store or prefix than the volume's
	LocationMismatch Kind = "location"
	BadRegistry      Kind = "registry"          // an entry in .tierfs/partitions is damaged
	BadIntent        Kind = "intent"            // the intent of an unfinished upload is damaged
	BadPartition     Kind = "partition-file"    // .tierfs-partition is damaged
	ForeignFile      Kind = "stranger"          // a file that tierfs did not write has a reserved name
	Misplaced        Kind = "misplaced"         // a nested log directory, which is not tiered
	SetAside         Kind = "set-aside"         // a marker that a mount has set aside
	DuplicateSegment Kind = "twice"             // a segment is both local and remote
	Hole             Kind = "hole"              // an index without its segment
	OffsetGap        Kind = "offset-gap"        // an Iggy partition lacks offsets between two segments
	Changing         Kind = "changing"          // a marker disappeared during the check
	BadMarker        Kind = "marker"            // the marker of a remote segment is damaged
	BadUploaded      Kind = "uploaded-marker"   // the marker of a local segment is damaged
	NewerMarker      Kind = "later-marker"      // a marker that this version cannot read
	WrongMarker      Kind = "wrong-marker"      // a marker belongs to a different segment
	UnknownPartition Kind = "unknown-partition" // a marker's incarnation is not in .tierfs/partitions
	SizeMismatch     Kind = "other-size"        // a local segment's size differs from its marker
	MissingIndex     Kind = "missing-index"     // an index is missing that the broker needs or the store has
	FencedPartition  Kind = "fenced"            // the broker has set a partition aside
	RemovedFiles     Kind = "removed-files"     // an operator has removed files that the backup keeps

	RemoteObjectMissing Kind = "object-missing"       // the object of an evicted segment is missing
	LocalObjectMissing  Kind = "local-object-missing" // the object of a local segment is missing
	RemoteObjectSize    Kind = "object-size"          // an object's size differs from its marker
	LocalObjectSize     Kind = "local-object-size"
	ReferenceMissing    Kind = "hold"   // the volume's reference to a shared object is missing
	NoKey               Kind = "key"    // objects are encrypted, and the settings provide no key
	BadBackup           Kind = "backup" // the tail index or one of its packs is missing or damaged

	// The catalog finds these in the log of a Kafka partition.

	Gap       Kind = "gap"       // offsets have no usable copy in the store, and no segment here has them
	Conflict  Kind = "conflict"  // the store has two diverged logs, and leader epochs cannot decide
	Unchecked Kind = "unchecked" // the store denies access to the other replicas

	// A deep check also finds these.

	RemoteObjectBytes Kind = "object-bytes" // an object's content differs from its marker
	LocalObjectBytes  Kind = "local-object-bytes"
	ChecksumMismatch  Kind = "other-bytes"  // a local segment's content differs from its marker
	Unverified        Kind = "odd"          // a segment is not valid in the broker's format
	BadIndex          Kind = "index"        // a local index does not match its segment
	BadIndexObject    Kind = "index-object" // an uploaded index does not match its segment
	Archived          Kind = "archived"     // an object is in an archive storage class
)

// IsOfPartition reports whether the path of such a finding is a partition's directory, and not a file.
func (k Kind) IsOfPartition() bool {
	return k == Gap || k == Conflict || k == Unchecked || k == RemovedFiles
}

// summaries has the text for a group of findings of each kind: the problem, and its likely cause
// and remedy. The two parts form one sentence.
var summaries = map[Kind]struct{ problem, cause string }{
	NoKey:            {"are each the first encrypted segment of a partition, and the key is missing or wrong", "correct encryption.identity_file or encryption.identity_command"},
	BadState:         {"are missing or damaged", "restore .tierfs from a backup"},
	LocationMismatch: {"record a different store location than the settings name", "correct the settings"},
	BadRegistry:      {"are damaged", "check the disk for errors; " + rebuildRemedy},
	BadIntent:        {"are damaged", "no action is needed: the file names contain all that tierfs needs"},
	BadPartition:     {"are damaged", "check the disk for errors, and restore the files from a backup"},
	ForeignFile:      {"have names that tierfs reserves, but were not written by tierfs", "they may have been copied there; move them elsewhere"},
	Misplaced:        {"are broker log directories inside the backing directory, and are not tiered", "mount each log directory separately"},
	SetAside:         {"were set aside at a mount, because their segments also existed as local files", "a backup may have been restored over the directory; check which copy is correct"},
	DuplicateSegment: {"mark segments as evicted that also exist locally", "a backup may have been restored over the directory; check which copy is correct, and move the other one elsewhere"},
	Hole:             {"are index files whose segments are missing", "the segments may have been deleted by hand; restore them from a backup, or see docs/repair.md#removed-files"},
	Changing:         {"disappeared during the check", "run the check again"},
	BadMarker:        {"are damaged markers, and reads of their segments fail", "check the disk for errors, and restore the files from a backup"},
	BadUploaded:      {"are damaged markers of local segments", "check the disk for errors, and delete the markers: tierfs uploads the segments again"},
	NewerMarker:      {"are markers from a newer version of tierfs", "use that version of tierfs"},
	WrongMarker:      {"are the markers of other segments", "files may have been renamed while the directory was unmounted; restore them from a backup"},
	UnknownPartition: {"refer to partitions that are missing from .tierfs/partitions", unknownPartitionRemedy},
	SizeMismatch:     {"record a different size than their local segments have", "a program or a crash may have changed the segments; " + damageRemedy},

	MissingIndex: {"have no index file", "files may have been deleted, or the broker was started while the directory was unmounted. " +
		"The broker has to read these segments in full; `tierfs check --repair --from STORE DIR` downloads the indexes"},
	FencedPartition: {"have the segments of partitions that are set aside", "the broker could not load them, or a restore has moved them; " +
		"`tierfs check --all` prints the commands for each"},
	OffsetGap: {"lack offsets between two segments", "segments may have been deleted by hand; `tierfs check --all` prints the command for each gap"},

	Gap:       {"have offsets without a usable copy in the store", "objects of other replicas may have been deleted; restore them from the bucket's earlier versions"},
	Conflict:  {"have two conflicting logs in the store", "a copied disk or a clone may be using this store.prefix; unmount it, and remove it with `tierfs gc --from STORE VOLUME`"},
	Unchecked: {"were not compared with their other replicas", "allow this volume to list and read all of store.prefix"},

	RemovedFiles: {"have lost files that the broker has not deleted", history.MissingRemedy},

	BadBackup: {"belong to a backup that cannot be restored completely", "a lifecycle rule or another program may have deleted or changed its objects; " + backupRemedy},

	RemoteObjectSize: {"have objects of the wrong size", "another program may have written to the bucket; restore the objects from the bucket's earlier versions"},
	ReferenceMissing: {"have shared objects without a reference, which other volumes may delete", "this volume may have been garbage-collected as lost, or the references were deleted; " +
		"a mount recreates them within a day, and `tierfs check --repair --from STORE DIR` does so immediately"},
	LocalObjectSize:   {"are still local, and have objects of the wrong size", "another program may have written to the bucket"},
	RemoteObjectBytes: {"have damaged objects", "another program may have written to the bucket; restore the objects from the bucket's earlier versions"},
	LocalObjectBytes:  {"are still local, and have damaged objects", "another program may have written to the bucket"},
	ChecksumMismatch:  {"do not match the checksums in their markers", "a program may have changed them, or the disk is failing; " + damageRemedy},
	Unverified:        {"fail verification", unverifiedRemedy},
	BadIndex:          {"do not match their segments", "unmount, and run `tierfs check --repair --from STORE DIR`"},
	BadIndexObject:    {"have index objects that do not match the segments", "restore the objects"},
	Archived:          {"have objects in an archive storage class, which cannot be read", "restore the objects, and change the lifecycle rule that archives them"},
}

const (
	objectsMissing      = "have objects that are not in the store"
	localObjectsMissing = "are still local, and have objects that are not in the store"
)

// A Group summarizes the findings of one kind.
type Group struct {
	Kind       Kind
	Findings   int64
	Files      int64  // number of files with a finding
	Partitions int64  // number of directories that contain those files
	Problem    string // what is wrong with the files
	Cause      string // the likely cause, and the remedy
}

// groups aggregates findings by kind. Findings must be added one directory at a time.
type groups struct {
	list []*group
	// oldest is set if some partition lacks only its oldest objects, and mixed is set if some
	// partition lacks other objects.
	oldest, mixed bool
}

type group struct {
	Group
	file, directory string // of the last finding
}

// add counts a finding, and returns the number of findings of its kind so far.
func (g *groups) add(f Finding) int64 {
	var in *group
	for _, have := range g.list {
		if have.Kind == f.Kind {
			in = have
		}
	}
	if in == nil {
		in = &group{Group: Group{Kind: f.Kind}}
		g.list = append(g.list, in)
	}
	in.Findings++
	if in.Findings == 1 || f.Path != in.file {
		in.Files++
	}
	dir := path.Dir(f.Path)
	if f.Kind.IsOfPartition() {
		dir = f.Path
	}
	if in.Findings == 1 || dir != in.directory {
		in.Partitions++
		in.directory = dir
	}
	in.file = f.Path
	return in.Findings
}

// finish returns the groups with their causes. objects is the number of objects that were looked
// up.
func (g *groups) finish(objects int64) (list []Group) {
	missing := int64(0)
	for _, in := range g.list {
		if in.Kind == RemoteObjectMissing || in.Kind == LocalObjectMissing {
			missing += in.Findings
		}
	}
	for _, in := range g.list {
		in.Problem = summaries[in.Kind].problem
		in.Cause = summaries[in.Kind].cause
		switch in.Kind {
		case RemoteObjectMissing:
			in.Problem, in.Cause = objectsMissing, g.whyMissing(missing == objects)
		case LocalObjectMissing:
			in.Problem, in.Cause = localObjectsMissing, g.whyMissing(missing == objects)
		}
		list = append(list, in.Group)
	}
	return list
}

// whyMissing guesses why objects are missing.
func (g *groups) whyMissing(all bool) string {
	switch {
	case all:
		return "none of the expected objects exists; check that the bucket and store.prefix are correct"
	case g.oldest && !g.mixed:
		return "the oldest objects are missing, so a lifecycle rule may be deleting " +
			"them; restore them from the bucket's earlier versions, and remove the rule"
	}
	return "a user or a cleanup job may have deleted the objects; restore " +
		"them from the bucket's earlier versions, if versioning is enabled"
}

// unknownPartitionRemedy must not suggest a copy of another volume's entry, because that volume deletes the objects.
const unknownPartitionRemedy = "if the directory was moved here from another log directory, move it back, and let Kafka move it; " +
	"otherwise " + rebuildRemedy

// rebuildRemedy is the advice for a missing or damaged registry entry.
const rebuildRemedy = "unmount, and run `tierfs check --repair --from STORE DIR`; if that fails, restore the newest copy of this volume's .tierfs"
