package restore

import (
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
)

// Iggy gives a new topic the lowest number that its metadata does not use, and overwrites the first
// segment of any directory that it finds there. A partition that the restored metadata lacks is
// therefore set aside under the name of a fenced directory, which the server ignores. The mount keeps
// the objects of such a directory, and `tierfs check` prints how to move its files into a partition.

const fencedInfix = ".fenced."

// unknown reports whether the metadata with which the server will start may lack a partition. If
// that metadata is outside the volume, only a directory of the partition shows that it has the
// number.
func (b *iggyRules) unknown(l *catalog.Log) bool {
	if len(b.metadata) == 0 {
		_, local := b.local[l.Name]
		return l.Iggy.CreatedAfter != 0 && !local
	}
	return l.Iggy.CreatedAfter != 0 && !b.keepsNewerMetadata()
}

// setsAside reports whether the server must not find a log in its partition. A node of a cluster would exit
// over a log that is not marked as missing, and the mark needs the revision.
func (b *iggyRules) setsAside(l *catalog.Reader) bool {
	_, hasRevision := b.revisionOf(l)
	return b.unknown(l.Log) || (b.hasPeers(l) && !hasRevision)
}

// asideName returns the first name of a fenced directory that is unused for a partition.
func (b *iggyRules) asideName(partition string) (string, error) {
	for n := 0; ; n++ {
		name := fmt.Sprint(partition, fencedInfix, n)
		if exists, err := linux.Exists(b.Root, name); !exists {
			return name, err
		}
	}
}

// setAside maps each partition that is set aside in the staging directory to its directory.
func setAside(staging int) map[string]string {
	dirs := map[string]string{}
	for _, at := range iggyDirs(staging, "*"+fencedInfix+"*") {
		partition, _, _ := strings.Cut(at, fencedInfix)
		dirs[partition] = at
	}
	return dirs
}

func (b *iggyRules) reportAside(aside map[string]string) {
	for partition, at := range aside {
		b.journal.Findings = append(b.journal.Findings, catalog.PartitionFinding(catalog.Stray, partition,
			"the segments are in %s, because the server might overwrite or reject them in the partition. To serve them, "+
				"create the topic or partition again with the same number if the server lacks it, and follow the instructions of `tierfs check`", at))
	}
}
