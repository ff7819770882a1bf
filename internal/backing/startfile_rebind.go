package backing

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// RebindStartFile rewrites the start file of the segment name in dir for next, which is another
// upload of the same bytes as old. It does nothing if old has no valid start file.
func RebindStartFile(dir int, name string, old, next marker.Marker) error {
	file, ok := StartName(name)
	if !ok {
		return nil
	}
	content, err := durable.ReadFile(dir, file, startHeader+maxStartTable+MaxStart)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	table, err := ReadStartFile(bytes.NewReader(content), old)
	if err != nil {
		return nil
	}
	ranges := make([]layout.Range, len(table.extents))
	for i, p := range table.extents {
		ranges[i] = layout.Range{Offset: p.off, Length: p.size}
	}
	if content, err = NewStartFile(next, startContent{table, content}, ranges); err != nil {
		return nil // an extent is damaged; reads of the segment go to the store
	}
	return durable.WriteFile(dir, file, content, 0o644)
}

// startContent reads the parts of a segment that a start file contains.
type startContent struct {
	table   *StartFile
	content []byte
}

func (s startContent) ReadAt(p []byte, off int64) (int, error) {
	if err := s.table.ReadAt(bytes.NewReader(s.content), p, off); err != nil {
		return 0, err
	}
	return len(p), nil
}
