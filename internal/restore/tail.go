package restore

import (
	"context"
	"io"
	"slices"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/seed"
)

// Tail is the part of a restored partition that came from the backup.
type Tail struct {
	Partition string `json:"partition"`
	// From and To are the first and the last offset.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

func tailOf(l *catalog.Log) *Tail {
	if l.Tail == nil {
		return nil
	}
	return &Tail{Partition: l.Name, From: l.Tail.From, To: l.Tail.Next - 1}
}

// writeTail downloads a log's tail into local segments, of which the last is the active one. A
// segment boundary that the other replicas lack would make this replica roll at other offsets from
// then on, so that it could never share their objects again.
func (r *run) writeTail(ctx context.Context, l *catalog.Log, o seed.Options, dir int) error {
	open, err := l.OpenBefore(ctx, len(l.Segments))
	if err != nil {
		return err
	}
	written, err := o.WriteStream(dir, seed.Stream{
		Write: func(w io.Writer) error { return l.ReadTail(ctx, w) },
		Open:  open, Base: l.Tail.From, Boundaries: l.Tail.Boundaries,
		Compacted: true, // offsets that are missing elsewhere than before a boundary were compacted
	})
	if err == nil && (written.Next < l.Tail.Next || slices.Contains(l.Tail.Boundaries, l.Tail.Next)) {
		err = o.WriteEmpty(dir, l.Tail.Next)
	}
	if err != nil || len(written.Open) == 0 {
		return err
	}
	// A run that resumes after a crash does not read a seeded partition again.
	l.ReportOpen(written.Open)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.journal.Findings = append(r.journal.Findings, l.Findings()...)
	return r.savePlan()
}
