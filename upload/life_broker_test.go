package upload

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// This file models the broker's operations on its partitions.

// pick draws one element. If there are none, the action is skipped.
func pick[T any](t *rapid.T, what string, from []T) T {
	if len(from) == 0 {
		t.Skip("nothing there")
	}
	return rapid.SampledFrom(from).Draw(t, what)
}

func (m *life) partition(t *rapid.T) string { return pick(t, "partition", m.tree.paths(isServed)) }

// name draws a file of a directory.
func (m *life) name(t *rapid.T, dir string, ok func(string) bool) string {
	var names []string
	for name := range m.tree[dir].files {
		if ok == nil || ok(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return pick(t, "file", names)
}

func isLog(name string) bool { return strings.HasSuffix(name, ".log") }

// once returns a name for a directory that has not been used before.
func (m *life) once(dir, suffix string) string {
	m.serial++
	return fmt.Sprintf("%s.%032x%s", dir, m.serial, suffix)
}

func (m *life) newPartition(path string, start uint64) {
	m.mkdir(path)
	m.create(path, "partition.metadata", &lifeFile{data: []byte("version: 0\ntopic_id: A\n")})
	m.create(path, lifeName(start, ".log"), &lifeFile{})
}

// last returns a partition's active segment.
func (m *life) last(dir string) (start uint64, f *lifeFile) {
	starts := m.tree[dir].baseOffsets()
	if len(starts) == 0 {
		m.t.Skip("no segment")
	}
	start = starts[len(starts)-1]
	return start, m.tree[dir].segment(start)
}

func (m *life) appendTo(dir string, batches int) {
	start, f := m.last(dir)
	for range batches {
		next := f.next(start)
		const records = 3
		var values [][]byte
		for i := range uint64(records) {
			values = append(values, segmenttest.Payload(next+i, 150))
		}
		batch := segmenttest.KafkaBatch(next, segmenttest.Time(next), values)
		if m.write(m.handle(dir, lifeName(start, ".log")), len(f.data), batch) != nil {
			return
		}
		f.batches = append(slices.Clone(f.batches), lifeBatch{len(f.data), next + records})
	}
}

func (m *life) append(t *rapid.T) {
	m.appendTo(m.partition(t), rapid.IntRange(1, 3).Draw(t, "batches"))
}

// rollAt seals a partition's active segment, unless the segment is empty.
func (m *life) rollAt(dir string) {
	start, f := m.last(dir)
	next := f.next(start)
	if next == start {
		return
	}
	if name := lifeName(start, ".timeindex"); m.tree[dir].files[name] == nil {
		m.create(dir, name, &lifeFile{data: bytes.Repeat([]byte{1}, 12)})
	}
	m.create(dir, lifeName(next, ".log"), &lifeFile{})
	m.handle(dir, lifeName(start, ".log")).file.Synced()
}

func (m *life) roll(t *rapid.T) { m.rollAt(m.partition(t)) }

func (m *life) grow(t *rapid.T) {
	dir := m.partition(t)
	for range rapid.IntRange(1, 3).Draw(t, "segments") {
		m.appendTo(dir, 2)
		m.rollAt(dir)
	}
	if rapid.Bool().Draw(t, "checkpoint") {
		m.checkpoint()
	}
}

// checkpoint writes Kafka's checkpoint files for the recovery point and the high watermark. The
// high watermark sometimes lags behind the recovery point.
func (m *life) checkpoint() { m.writeCheckpoints(true) }

func (m *life) writeCheckpoints(mayLag bool) {
	var points, marks []string
	for i, dir := range m.tree.paths(isServed) {
		starts := m.tree[dir].baseOffsets()
		if len(starts) == 0 {
			continue
		}
		point := starts[len(starts)-1]
		mark := m.tree[dir].segment(point).next(point)
		if mayLag && (m.serial+i)%4 == 0 {
			mark = starts[len(starts)/2]
		}
		topic, number, _ := strings.Cut(dir, "-")
		points = append(points, fmt.Sprintf("%s %s %d\n", topic, number, point))
		marks = append(marks, fmt.Sprintf("%s %s %d\n", topic, number, mark))
	}
	m.serial++
	m.replace("recovery-point-offset-checkpoint", points)
	m.replace("replication-offset-checkpoint", marks)
}

// replace rewrites a checkpoint file.
func (m *life) replace(name string, lines []string) {
	if m.tree[""].files[name+".tmp"] != nil {
		m.unlink("", name+".tmp")
	}
	text := fmt.Sprintf("0\n%d\n%s", len(lines), strings.Join(lines, ""))
	m.create("", name+".tmp", &lifeFile{data: []byte(text)})
	m.rename("", name+".tmp", name)
}

// discard renames a segment and its sidecar files.
func (m *life) discard(dir string, start uint64) {
	for _, suffix := range []string{".log", ".timeindex"} {
		if m.tree[dir].files[lifeName(start, suffix)] != nil {
			m.rename(dir, lifeName(start, suffix), lifeName(start, suffix+".deleted"))
		}
	}
}

// deleteOldest models the broker's retention, or a DeleteRecords request.
func (m *life) deleteOldest(t *rapid.T) {
	dir := m.partition(t)
	starts := m.tree[dir].baseOffsets()
	if len(starts) < 2 {
		t.Skip("nothing to delete")
	}
	for _, start := range starts[:rapid.IntRange(1, len(starts)-1).Draw(t, "segments")] {
		m.discard(dir, start)
	}
}

func leftover(name string) bool {
	return strings.HasSuffix(name, ".deleted") || strings.HasSuffix(name, ".cleaned") || strings.HasPrefix(name, "backup")
}

// purge unlinks the files that were renamed for deletion, and whole directories. The broker closes
// a file before it unlinks it, but here the close may come later.
func (m *life) purge(t *rapid.T) {
	closes := rapid.Bool().Draw(t, "close first")
	dir := pick(t, "directory", m.tree.paths(nil))
	gone := strings.HasSuffix(dir, "-delete")
	d := m.tree[dir]
	for _, name := range sortedNames(d) {
		if !gone && !leftover(name) {
			continue
		}
		if closes {
			for _, h := range slices.Clone(m.handles) {
				if h.inode == d.files[name] {
					m.close(h)
				}
			}
		}
		m.unlink(dir, name)
	}
	if gone {
		m.rmdir(dir)
	}
}

func sortedNames(d *lifeDir) []string {
	var names []string
	for name := range d.files {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func (m *life) deleteTopic(t *rapid.T) {
	dir := m.partition(t)
	m.renameDir(dir, m.once(dir, "-delete"))
}

func (m *life) makeTopic(t *rapid.T) {
	for _, dir := range []string{"a-0", "a-1", "b-0"} {
		if m.tree[dir] == nil {
			m.newPartition(dir, 0)
			return
		}
	}
	t.Skip("all are there")
}

// truncate models a follower that truncates its log, to the start of a batch or entirely. The
// follower then fetches the same records again, in the same leader epoch, but may roll elsewhere.
func (m *life) truncate(t *rapid.T) {
	dir := m.partition(t)
	starts := m.tree[dir].baseOffsets()
	if len(starts) == 0 {
		t.Skip("no segment")
	}
	i := rapid.IntRange(0, len(starts)-1).Draw(t, "segment")
	f := m.tree[dir].segment(starts[i])
	cuts := []int{0}
	for _, b := range f.batches {
		cuts = append(cuts, b.at)
	}
	m.truncateTo(dir, starts[i], pick(t, "size", cuts))
}

// truncateTo ends a log at a position in the segment with the given base offset.
func (m *life) truncateTo(dir string, start uint64, size int) {
	for _, later := range slices.Backward(m.tree[dir].baseOffsets()) {
		if later > start {
			m.discard(dir, later)
		}
	}
	_ = m.shorten(m.handle(dir, lifeName(start, ".log")), size)
	m.checkpoint()
}

// overwrite overwrites a few bytes of a file that the broker should leave alone, with different or
// identical bytes.
func (m *life) overwrite(t *rapid.T) {
	dir := pick(t, "directory", m.tree.paths(nil))
	name := m.name(t, dir, isLog)
	h := m.handle(dir, name)
	if len(h.inode.data) == 0 {
		t.Skip("an empty segment")
	}
	off := rapid.IntRange(0, len(h.inode.data)-1).Draw(t, "at")
	b := bytes.Clone(h.inode.data[off:min(off+40, len(h.inode.data))])
	garbage := rapid.IntRange(0, 3).Draw(t, "garbage") == 0 && !inEpoch(h.inode.data, off)
	if garbage {
		b[0] ^= 1
	}

	_, uploaded := h.file.Record()
	isLast := name == lifeName(slices.Max(m.tree[dir].baseOffsets()), ".log")
	if garbage && uploaded && !isLast {
		m.damageBriefly(h, off, b)
	} else if m.write(h, off, b) == nil {
		h.inode.garbage = h.inode.garbage || garbage
	}
}

// damageBriefly writes into a sealed segment that has an object, which must stay. It then undoes the
// change, without a kill in between, because the model's objects have the bytes of their files.
func (m *life) damageBriefly(h *lifeHandle, off int, b []byte) {
	armed := m.stepsToKill
	m.stepsToKill = -1
	defer func() { m.stepsToKill = armed }()

	original := h.inode.data
	before, _ := h.file.Record()
	if m.write(h, off, b) != nil {
		return
	}
	m.seen["damaged"]++

	if read, err := m.read(h.file, h.fd, len(original)); err != nil || !bytes.Equal(read, h.inode.data) {
		m.fail("a damaged segment does not read as it was written")
	}
	if after, ok := h.file.Record(); !ok || after != before {
		m.fail("a damaged segment has lost its object")
	}
	m.must("undo the damage", m.write(h, off, original[off:off+len(b)]))
}

// inEpoch reports whether a byte of a segment belongs to a batch's leader epoch. No checksum covers
// that field, and a higher epoch tells a restore that the later segments were truncated.
func inEpoch(log []byte, off int) bool {
	for at := 0; at+12 <= off; at += 12 + int(binary.BigEndian.Uint32(log[at+8:])) {
		if off < at+16 {
			return true
		}
	}
	return false
}

// link gives a segment a second name, as a backup does.
func (m *life) link(t *rapid.T) {
	dir := m.partition(t)
	m.serial++
	m.hardLink(dir, m.name(t, dir, isLog), fmt.Sprintf("backup-%d", m.serial))
}

// moveAway renames the directory of a replica that is no longer wanted, or undoes the rename.
func (m *life) moveAway(t *rapid.T) {
	dir := pick(t, "directory", m.tree.paths(func(p string) bool { return isServed(p) || strings.HasSuffix(p, "-stray") }))
	if isServed(dir) {
		m.renameDir(dir, m.once(dir, "-stray"))
		return
	}
	home, _, _ := strings.Cut(dir, ".")
	if m.tree[home] != nil {
		m.renameDir(home, m.once(home, "-delete"))
	}
	m.renameDir(dir, home)
}

func future(path string) bool { return strings.HasSuffix(path, "-future") }

// copyReplica copies a replica into another directory.
func (m *life) copyReplica(t *rapid.T) {
	if len(m.tree.paths(future)) > 1 {
		t.Skip("enough of them")
	}
	m.copyOf(m.partition(t))
}

// copyOf copies a partition's segments into a new directory, and returns its path.
func (m *life) copyOf(from string) string {
	to := m.once(from, "-future")
	m.mkdir(to)
	for _, start := range m.tree[from].baseOffsets() {
		f := *m.tree[from].segment(start)
		f.names, f.mtime = 0, unix.Timespec{}
		m.create(to, lifeName(start, ".log"), &f)
	}
	return to
}

// swapReplica replaces the replica with its copy.
func (m *life) swapReplica(t *rapid.T) {
	dir := pick(t, "copy", m.tree.paths(future))
	home, _, _ := strings.Cut(dir, ".")
	if m.tree[home] != nil {
		m.renameDir(home, m.once(home, "-delete"))
	}
	m.renameDir(dir, home)
}

// compact rewrites a sealed segment with some of its batches, and swaps the new file in. It either
// renames the old file first, or renames over it.
func (m *life) compact(t *rapid.T) {
	if rapid.IntRange(0, 2).Draw(t, "rarely") > 0 {
		t.Skip("most topics are not compacted")
	}
	dir := m.partition(t)
	starts := m.tree[dir].baseOffsets()
	if len(starts) < 2 {
		t.Skip("nothing is sealed")
	}
	start := pick(t, "segment", starts[:len(starts)-1])
	over := rapid.Bool().Draw(t, "over")
	old := m.tree[dir].segment(start)
	kept := &lifeFile{garbage: old.garbage}
	if n := len(old.batches); n > 0 {
		b := old.batches[0]
		kept.data, kept.batches = old.data[:b.at:b.at], []lifeBatch{{b.at, b.next}}
	}
	log := lifeName(start, ".log")
	if m.tree[dir].files[log+".cleaned"] != nil || m.tree[dir].files[log+".swap"] != nil || m.tree[dir].files[log+".deleted"] != nil {
		t.Skip("one is in flight")
	}
	m.create(dir, log+".cleaned", kept)
	m.rename(dir, log+".cleaned", log+".swap")
	if !over {
		m.discard(dir, start)
	}
	m.rename(dir, log+".swap", log)
}

// recover models the broker's log recovery.
func (m *life) recover() {
	for _, dir := range m.tree.paths(nil) {
		for _, name := range sortedNames(m.tree[dir]) {
			switch {
			case strings.HasSuffix(name, ".cleaned"):
				m.unlink(dir, name)
			case strings.HasSuffix(name, ".swap"):
				m.rename(dir, name, strings.TrimSuffix(name, ".swap"))
			}
		}
	}
}

func (m *life) openSome(t *rapid.T) {
	dir := pick(t, "directory", m.tree.paths(nil))
	m.handle(dir, m.name(t, dir, nil))
}

func (m *life) closeSome(t *rapid.T) {
	if rapid.Bool().Draw(t, "all") {
		for len(m.handles) > 0 {
			m.close(m.handles[0])
		}
		return
	}
	if len(m.handles) == 0 {
		t.Skip("nothing is open")
	}
	m.close(m.handles[rapid.IntRange(0, len(m.handles)-1).Draw(t, "handle")])
}
