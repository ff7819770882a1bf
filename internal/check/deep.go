package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

const (
	// maxIndexFile is more than any index has, in bytes.
	maxIndexFile = 64 << 20
	// objectTime bounds the reading of one object, with all its connections: more than any takes that gets on. The store's
	// patience ends the reading of one that does not.
	objectTime = 6 * time.Hour

	repairOdd = "the broker must repair or delete the segment, or fetch it from a healthy replica; until then tierfs keeps it unchanged"
)

// deepPartition reads the sealed segments of a directory that are local: each has to
// be what a broker writes, its record has to be of these bytes, and the index beside
// it has to fit. A segment that changes meanwhile is left out.
func (c *checker) deepPartition(ctx context.Context, fd int, d *directory, files map[string]bool) error {
	if c.Rules == nil {
		return nil
	}
	if _, why := c.Rules.Classify(d.path); why != "" {
		return nil
	}
	sorted := segmentStarts(files)
	for _, start := range sorted[:max(0, len(sorted)-1)] { // the last one is being written
		if err := ctx.Err(); err != nil {
			return err
		}
		if stem := segment.Stem(start); files[stem+source.LogSuffix] {
			if err := c.deepLocal(ctx, fd, d, start); err != nil {
				return fmt.Errorf("%s/%s: %w", d.path, stem+source.LogSuffix, err)
			}
			c.advance(1)
		}
	}
	return nil
}

func (c *checker) deepLocal(ctx context.Context, dir int, d *directory, start uint64) error {
	stem := segment.Stem(start)
	at := path.Join(d.path, stem)
	fd, err := unix.Openat(dir, stem+source.LogSuffix, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil // gone meanwhile
	}
	if err != nil {
		return err
	}
	log := os.NewFile(uintptr(fd), stem+source.LogSuffix)
	defer log.Close()
	var before, after unix.Stat_t
	if err := unix.Fstat(fd, &before); err != nil {
		return err
	}
	defer sys.FindCold(fd, before.Size).Drop()                               // a check pushes nothing out of memory that consumers read
	index, _ := durable.ReadFile(dir, stem+source.IndexSuffix, maxIndexFile) // none is nothing wrong
	w := c.walk(ctx, log, before.Size, start, index)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	rec, recErr := marker.Read(dir, stem+source.UploadedSuffix)
	// The change time, too: what was evicted and brought back has its size and its time again.
	if err := unix.Fstat(fd, &after); err != nil || after.Size != before.Size || after.Mtim != before.Mtim || after.Ctim != before.Ctim {
		return err
	}
	switch {
	case recErr == nil && rec.Size == before.Size && rec.LogHash != w.hash:
		d.found(OtherBytes, at+source.LogSuffix, "does not match the checksum in its marker", "the file was changed without tierfs, or the disk is failing; the object in the store has the original content")
	case errors.Is(w.err, segment.ErrEmpty): // what a broker's cleaner leaves behind
	case w.err != nil:
		d.foundf(Odd, at+source.LogSuffix, repairOdd, "fails verification: %v", w.err)
	case w.index[0] != nil:
		remedy := "stop the broker and delete the index: the broker rebuilds it"
		if needsIndex(c.Rules) {
			remedy = "stop the broker, unmount, and run `tierfs check --repair`; do " +
				"not delete the index, because the broker does not start without it"
		}
		d.foundf(BadIndex, at+source.IndexSuffix, remedy, "does not match its segment: %v", w.index[0])
	}
	return nil
}

// walked is what one pass over a segment showed.
type walked struct {
	hash  [16]byte
	read  error   // why its bytes could not be had
	err   error   // why it is no segment, read included
	index []error // why each of the indexes is not its own; only if err is nil
}

// walk reads a segment once, to its end, and holds indexes against it; an empty one fits.
func (c *checker) walk(ctx context.Context, r io.Reader, size int64, start uint64, indexes ...[]byte) walked {
	w := walked{index: make([]error, len(indexes))}
	sum := xxh3.New()
	bytes := &endingReader{ctx: ctx, r: r}
	r = io.TeeReader(bytes, sum)
	proofs := make([]*source.IndexVerifier, len(indexes))
	for i, raw := range indexes {
		proofs[i] = source.NewIndexVerifier(raw, size, c.format())
	}
	_, w.err = segment.Walk(r, size, start, c.format(), func(b segment.Batch) error {
		for _, p := range proofs {
			_ = p.Visit(b) // never fails
		}
		return nil
	})
	for i, p := range proofs {
		w.index[i] = p.Err()
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // behind what does not verify
		w.err = errors.Join(w.err, err)
	}
	w.hash, w.read = sum.Sum128().Bytes(), bytes.failed
	return w
}

func (c *checker) format() segment.Format {
	if c.Rules == nil {
		return segment.Generic
	}
	return c.Rules.Format()
}

// deepObject reads the objects of one record and holds them against it. For a
// remote segment the index beside it is held against them, too.
func (c *checker) deepObject(ctx context.Context, d *directory, o object) error {
	switch o.Suffix {
	case source.SideSuffix, source.SumsSuffix:
		return c.deepSidecar(ctx, d, o)
	case source.IndexSuffix:
		return nil // read together with its segment
	}
	stored := o.record.segment()
	beside, uploaded := c.besideRemote(d, o), []byte(nil) // a broker that made its index anew may have put in other batches
	if o.record.IndexSize > 0 {
		var err error
		uploaded, err = stored.ReadIndex(ctx, c.Store)
		if objstore.Retryable(err) || ctx.Err() != nil {
			return err
		} // what is wrong with the object itself is found without its content
	}
	reading, cancel := context.WithTimeout(ctx, objectTime)
	defer cancel()
	body, err := stored.Reader(c.Store).GetRange(reading, 0, o.record.Size)
	switch {
	case c.unavailable(d, o, err):
		return nil
	case errors.Is(err, remote.ErrCorrupt):
		d.wrongBytes(o)
		return nil
	case err != nil:
		return fmt.Errorf("read %s: %w", o.Key, err)
	}
	defer body.Close()
	seen := c.walk(ctx, body, o.record.Size, o.record.Start, uploaded, beside)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case seen.read != nil: // says nothing of the bytes
		return fmt.Errorf("read %s: %w", o.Key, seen.read)
	case seen.hash != o.record.LogHash:
		d.wrongBytes(o)
	case seen.err != nil:
		d.foundf(Odd, d.at(o), repairOdd, "fails verification: %v; its object %s is an exact copy of the segment", seen.err, o.Key)
	case seen.index[0] != nil:
		d.foundf(BadIndexObject, d.at(o), "restore the object", "its object %s does not match the segment: %v", stored.IndexKey(), seen.index[0])
	case seen.index[1] != nil && c.still(d, o):
		remedy := "stop the broker, then restore the index from its object or delete the index"
		if needsIndex(c.Rules) {
			remedy = "stop the broker, unmount, and run `tierfs check --repair`"
		}
		d.foundf(BadIndex, strings.TrimSuffix(d.at(o), source.RemoteSuffix)+source.IndexSuffix, remedy, "does not match its segment: %v", seen.index[1])
	}
	return nil
}

// deepSidecar reads a sidecar object, or the block checksums that are an object of their own. The
// index in a sidecar object is compared with the segment when that is read.
func (c *checker) deepSidecar(ctx context.Context, d *directory, o object) error {
	stored := o.record.segment()
	content, err := stored.ReadSidecar(ctx, c.Store, o.Suffix, o.Size)
	switch {
	case c.unavailable(d, o, err):
		return nil
	case err == nil:
		err = stored.CheckSidecar(o.Suffix, content)
	case !errors.Is(err, remote.ErrCorrupt):
		return err
	}
	kind, remedy := o.record.either(RemoteObjectBytes, LocalObjectBytes), o.record.remedy()
	if o.Suffix == source.SumsSuffix {
		kind, remedy = RemoteObjectBytes, "restore the object: without it, a mount downloads the whole segment before the first read"
	}
	if err != nil {
		d.foundf(kind, d.at(o), remedy, "its object %s is damaged: %v", o.Key, err)
	}
	return nil
}

// unavailable reports, and notes as a finding, that a read failed because the object is archived or
// has been deleted since it was listed.
func (c *checker) unavailable(d *directory, o object, err error) bool {
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		c.gone(d, o)
	case errors.Is(err, objstore.ErrArchived):
		d.archived(o)
	default:
		return false
	}
	return true
}

func (d *directory) wrongBytes(o object) {
	d.found(o.record.either(RemoteObjectBytes, LocalObjectBytes), d.at(o), "its object "+o.Key+" does not match the checksum in its marker", o.record.remedy())
}

func (d *directory) archived(o object) {
	d.found(Archived, d.at(o), "its object "+o.Key+" is in an archive storage class and cannot be read",
		"restore the object, and change the lifecycle rule that archives it")
}

// besideRemote is the index beside a remote segment, if there is one.
func (c *checker) besideRemote(d *directory, o object) (index []byte) {
	stem, evicted := strings.CutSuffix(o.record.name, source.RemoteSuffix)
	if !evicted {
		return nil
	}
	_ = below(c.Root, path.Join(".", d.path), func(dir int) error {
		index, _ = durable.ReadFile(dir, stem+source.IndexSuffix, maxIndexFile) // without one, reads take the object's
		return nil
	})
	return index
}

// endingReader ends with the context, and keeps what it failed with. Bytes that cannot be decoded
// are damage, not a failure to read.
type endingReader struct {
	ctx    context.Context
	r      io.Reader
	failed error
}

func (r *endingReader) Read(p []byte) (n int, err error) {
	if err = r.ctx.Err(); err == nil {
		n, err = r.r.Read(p)
	}
	if err != nil && err != io.EOF && !errors.Is(err, remote.ErrCorrupt) {
		r.failed = err
	}
	return n, err
}
