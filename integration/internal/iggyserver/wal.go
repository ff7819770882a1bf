package iggyserver

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// wal is the write-ahead log of a partition.
type wal struct {
	records   *os.File
	size      int64    // of records
	op        uint64   // the number of the last operation
	tail      *os.File // the link of the segment with the last batch; nil before the first batch of this process
	tailStart uint64
}

// frontier is the durable end of a log. The real server's file has another format.
type frontier struct {
	Op, Start uint64
	Size      int64
}

// offsetLease is how many offsets a partition without Persisted skips after a crash.
const offsetLease = 1 << 16

func (p *partition) walPath(name string) string {
	return filepath.Join(p.dir, fmt.Sprint("prepares-", p.created), name)
}

func (p *partition) linkPath(start uint64) string {
	return p.walPath(fmt.Sprintf("segment-0-%d.log", start))
}

func (p *partition) openWAL() (err error) {
	if err := os.MkdirAll(p.walPath(""), 0o755); err != nil {
		return err
	}
	p.wal.records, err = os.OpenFile(p.walPath("prepares-0.wal"), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	return err
}

// prepare appends a batch to a segment through its link, and records the operation.
func (p *partition) prepare(s *segmentFiles, batch []byte) (err error) {
	w := &p.wal
	if w.tail == nil || w.tailStart != s.start {
		if err := p.openTail(s.start); err != nil {
			return err
		}
	}

	w.op++
	record := segmenttest.IggyRecord(w.op, w.op-1, s.start)
	err = errors.Join(p.ring.write(w.tail, batch, s.size), p.ring.write(w.records, record, w.size))
	w.size += int64(len(record))
	return err
}

// openTail makes a segment the one that the log writes to.
func (p *partition) openTail(start uint64) (err error) {
	w := &p.wal
	if w.tail != nil {
		if err := errors.Join(p.ring.sync(w.tail), w.tail.Close()); err != nil {
			return err
		}
	}
	if err := os.Link(p.path(start, ".log"), p.linkPath(start)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	w.tail, err = os.OpenFile(p.linkPath(start), os.O_RDWR, 0)
	w.tailStart = start
	return err
}

// publish makes all batches durable.
func (p *partition) publish() (err error) {
	if p.wal.tail != nil {
		err = p.ring.sync(p.wal.tail)
	}
	content, _ := json.Marshal(frontier{p.wal.op, p.last().start, p.last().size}) // plain values
	return errors.Join(err, p.ring.sync(p.wal.records), replaceFile(p.walPath(""), "frontier", content))
}

// checkpoint empties the log, and removes all links but that of the segment with the last batch.
func (p *partition) checkpoint() error {
	if err := errors.Join(p.flush(), p.publish(), p.wal.records.Truncate(0)); err != nil {
		return err
	}
	p.wal.size = 0

	links, err := filepath.Glob(p.walPath("segment-*"))
	for _, link := range links {
		if p.wal.tail == nil || link != p.linkPath(p.wal.tailStart) {
			err = errors.Join(err, os.Remove(link))
		}
	}
	return err
}

// These are positions in a superblock.
const replicasAt, reservedAt, superblockSize = 28 + 17, 28 + 66, 114

// reserve records the offset at which the partition continues after a crash. A clean stop records 0.
func (p *partition) reserve(offset uint64) error {
	superblock := make([]byte, superblockSize)
	superblock[replicasAt] = 1
	binary.LittleEndian.PutUint64(superblock[reservedAt:], offset)
	return replaceFile(p.dir, "superblock.a", superblock)
}

// reserved returns the offset that reserve has recorded, or 0.
func (p *partition) reserved() uint64 {
	superblock, _ := os.ReadFile(filepath.Join(p.dir, "superblock.a")) // missing after a restore
	if len(superblock) < superblockSize {
		return 0
	}
	return binary.LittleEndian.Uint64(superblock[reservedAt:])
}

// closeFiles closes the log and the segments.
func (p *partition) closeFiles() (err error) {
	files := []*os.File{p.wal.records, p.wal.tail}
	for _, s := range p.segments {
		files = append(files, s.reader)
	}
	for _, f := range files {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	p.wal, p.segments, p.readers = wal{}, nil, nil
	return err
}
