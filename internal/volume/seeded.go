package volume

import (
	"context"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// seededVolume implements [seed.Namespace] and [seed.Table], so that the volume's parts need not
// export these methods.
type seededVolume struct {
	table     *Table
	namespace *Namespace
	scanner   *Scanner
}

func (sv *seededVolume) Names(d Dir) ([]string, error) {
	entries, err := sv.namespace.List(d)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names, err
}

func (sv *seededVolume) Unlink(d Dir, name string) error { return sv.namespace.Unlink(d, name) }

func (sv *seededVolume) Rmdir(d Dir, name string) error { return sv.namespace.Rmdir(d, name) }

func (sv *seededVolume) RenamePartitions(oldPath, newPath string) {
	sv.table.renamePartitions(oldPath, newPath)
}

func (sv *seededVolume) WaitForScan(ctx context.Context) error { return sv.scanner.Wait(ctx) }

func (sv *seededVolume) Broker() *layout.Broker { return sv.table.Broker() }

func (sv *seededVolume) DetectLayout() error { return sv.table.decideLayout() }

func (sv *seededVolume) IsWritable(file linux.Handle) bool {
	f := sv.table.knownFile(file)
	return f != nil && f.Writable()
}

func (sv *seededVolume) AddDirectory(ctx context.Context, d Dir, path string) error {
	return sv.scanner.scanSeeded(ctx, d, path)
}

func (sv *seededVolume) AttachedDirs() map[seed.Entry]seed.AttachedDir {
	return sv.table.attachedDirs()
}
