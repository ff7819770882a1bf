package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/marker"
)

const (
	// maxIndexFile is an upper bound for the size of an index file, in bytes.
	maxIndexFile = 64 << 20
	// objectTimeout is how long the download of one object may make no progress. The store's own
	// timeouts are shorter.
	objectTimeout = 6 * time.Hour

	unverifiedRemedy = "the broker must repair or delete the segment, or fetch it from a healthy replica; until then tierfs keeps it unchanged"
)

// mayHaveChanged reports whether a mount would compare a local segment with its marker at once. A file that
// is missing has not changed, and the read of the segment reports any other error.
func mayHaveChanged(fd int, name string) bool {
	var st unix.Stat_t
	isNewer := false
	err := linux.Stat(fd, name, &st)
	if err == nil {
		isNewer, err = backing.IsNewerThanMarker(fd, name, &st)
	}
	return isNewer || (err != nil && !errors.Is(err, fs.ErrNotExist))
}

// deepPartition reads the sealed local segments of a directory. Each must be valid in the broker's
// format, and must match its marker and its index. A segment that changes meanwhile is skipped. Without
// [Options.Deep], it reads only the segments that are newer than their markers.
func (c *checker) deepPartition(ctx context.Context, fd int, d *directory, files map[string]bool) error {
	if c.Rules == nil {
		return nil
	}
	if _, why := c.Rules.Classify(d.path); why != "" {
		return nil
	}
	sorted := segmentStarts(files)
	for _, start := range sorted[:max(0, len(sorted)-1)] { // the last segment is active
		if err := ctx.Err(); err != nil {
			return err
		}

		name := backing.SegmentName(start)
		isWanted := files[name] && (c.Deep || mayHaveChanged(fd, name))
		if !isWanted {
			continue
		}

		if err := c.deepLocal(ctx, fd, d, start); err != nil {
			return fmt.Errorf("%s/%s: %w", d.path, name, err)
		}
		c.advance(1)
	}
	return nil
}

func (c *checker) deepLocal(ctx context.Context, dir int, d *directory, start uint64) error {
	stem := segment.FormatBaseOffset(start)
	at := path.Join(d.path, stem)
	fd, err := linux.Open(dir, stem+bucket.LogSuffix, unix.O_RDONLY, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil // deleted or evicted meanwhile
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var before, after unix.Stat_t
	if err := unix.Fstat(fd, &before); err != nil {
		return err
	}
	// do not displace pages that consumers read from the page cache
	defer linux.FindCold(fd, before.Size).Drop()
	// a missing index is not a finding here
	index, _ := durable.ReadFile(dir, stem+bucket.IndexSuffix, maxIndexFile)
	w := c.walk(ctx, diskpacer.Scan(ctx, fd, before.Size), before.Size, start, index)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	rec, recErr := marker.Read(dir, stem+backing.UploadedSuffix)
	// Compare the ctime too, because a segment that was evicted and rehydrated has its old size and
	// mtime.
	if err := unix.Fstat(fd, &after); err != nil || after.Size != before.Size ||
		after.Mtim != before.Mtim || after.Ctim != before.Ctim {
		return err
	}
	differs := false
	if recErr == nil && backing.ReadDamage(dir, stem+bucket.LogSuffix) != backing.NoDamage {
		return nil // checkUploaded has reported it, or the operator wants it as it is
	}
	if recErr == nil && rec.Size == before.Size {
		if differs, err = c.differs(ctx, rec, w); err != nil {
			return err
		}
	}
	switch {
	case differs:
		d.found(ChecksumMismatch, at+bucket.LogSuffix, "does not match the checksum in its marker", "the file was changed without tierfs, or the disk is failing; "+damageRemedy)
	case errors.Is(w.err, segment.ErrEmpty): // the broker's log cleaner leaves empty segments
	case w.err != nil:
		d.foundf(Unverified, at+bucket.LogSuffix, unverifiedRemedy, "fails verification: %v", w.err)
	case w.index[0] != nil:
		const remedy = "stop the broker and delete the index: the broker rebuilds it"
		d.foundf(BadIndex, at+bucket.IndexSuffix, remedy, "does not match its segment: %v", w.index[0])
	}
	return nil
}

// walkResult is the result of one pass over a segment.
type walkResult struct {
	hash  [16]byte
	read  error   // the error from reading the data
	err   error   // why the segment is invalid; includes read errors
	index []error // why each index does not match; valid only if err is nil
}

// walk reads a segment once, to its end, and verifies indexes against it. An empty index always
// matches.
func (c *checker) walk(ctx context.Context, r io.Reader, size int64, start uint64, indexes ...[]byte) walkResult {
	w := walkResult{index: make([]error, len(indexes))}
	sum := xxh3.New()
	bytes := &trackingReader{ctx: ctx, r: r}
	r = io.TeeReader(bytes, sum)
	verifiers := make([]*backing.IndexVerifier, len(indexes))
	for i, raw := range indexes {
		verifiers[i] = backing.NewIndexVerifier(raw, size, c.format())
	}
	_, w.err = segment.Walk(r, size, start, c.format(), func(b segment.Batch) error {
		for _, p := range verifiers {
			_ = p.Visit(b) // never fails
		}
		return nil
	})
	for i, p := range verifiers {
		w.index[i] = p.Err()
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // hash the data after a verification error too
		w.err = errors.Join(w.err, err)
	}
	w.hash = sum.Sum128().Bytes()
	w.read = bytes.failed
	return w
}

func (c *checker) format() segment.Format {
	if c.Rules == nil {
		return segment.Generic
	}
	return c.Rules.Format()
}

func (c *checker) deepObjects(ctx context.Context, d *directory, objects []object) error {
	for _, o := range objects {
		if err := c.deepObject(ctx, d, o); err != nil {
			return err
		}
	}
	return nil
}

// deepObject downloads an object and verifies it against its marker. For a remote segment, it also
// verifies the local index against the downloaded data.
func (c *checker) deepObject(ctx context.Context, d *directory, o object) error {
	switch o.Suffix {
	case bucket.SidecarSuffix, bucket.ChecksumsSuffix:
		return c.deepSidecar(ctx, d, o)
	case bucket.IndexSuffix:
		return nil // verified together with its segment
	}
	stored := o.markerFile.segment()
	// an index that the broker has rebuilt may list other batches
	localIndex, uploaded := c.localIndexOf(d, o), []byte(nil)
	if o.markerFile.IndexSize > 0 {
		var err error
		uploaded, err = stored.ReadIndex(ctx, c.Store)
		if objstore.Retryable(err) || ctx.Err() != nil {
			return err
		} // other errors are reported by the check of the index object itself
	}
	reading, cancel := stall.WithTimeout(ctx, objectTimeout, stall.MinRate)
	defer cancel()
	body, err := stored.StrictReader(c.Store).Stream(reading, 0, o.markerFile.Size)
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
	seen := c.walk(ctx, body, o.markerFile.Size, o.markerFile.Start, uploaded, localIndex)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case c.unavailable(d, o, seen.read): // since the first request
	case seen.read != nil: // a read error does not mean that the object is damaged
		return fmt.Errorf("read %s: %w", o.Key, seen.read)
	case !stored.HasDigest(c.Store, seen.hash):
		d.wrongBytes(o)
	case seen.err != nil:
		d.foundf(Unverified, d.at(o), unverifiedRemedy, "fails verification: %v; its object %s is an exact copy of the segment", seen.err, o.Key)
	case seen.index[0] != nil:
		d.foundf(BadIndexObject, d.at(o), "restore the object", "its object %s does not match the segment: %v", stored.IndexKey(), seen.index[0])
	case seen.index[1] != nil && c.stillReferenced(d, o):
		const remedy = "stop the broker, then restore the index from its object or delete the index"
		d.foundf(BadIndex, strings.TrimSuffix(d.at(o), backing.RemoteSuffix)+bucket.IndexSuffix, remedy, "does not match its segment: %v", seen.index[1])
	}
	return nil
}

// deepSidecar verifies a sidecar object, or a separate object with block checksums. The index in a
// sidecar object is compared with the segment when the segment is read.
func (c *checker) deepSidecar(ctx context.Context, d *directory, o object) error {
	stored := o.markerFile.segment()
	content, err := stored.ReadSidecar(ctx, c.Store, o.Suffix, o.Size)
	switch {
	case c.unavailable(d, o, err):
		return nil
	case err == nil:
		err = stored.CheckSidecar(o.Suffix, content)
	case !errors.Is(err, remote.ErrCorrupt):
		return err
	}
	kind := o.markerFile.either(RemoteObjectBytes, LocalObjectBytes)
	remedy := o.markerFile.remedy()
	if o.Suffix == bucket.ChecksumsSuffix {
		kind = RemoteObjectBytes
		remedy = "restore the object: without it, a mount downloads the whole segment before the first read"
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
		c.reportMissing(d, o)
	case errors.Is(err, objstore.ErrArchived):
		d.archived(o)
	default:
		return false
	}
	return true
}

func (d *directory) wrongBytes(o object) {
	d.found(o.markerFile.either(RemoteObjectBytes, LocalObjectBytes), d.at(o), "its object "+o.Key+" does not match the checksum in its marker", o.markerFile.remedy())
}

func (d *directory) archived(o object) {
	d.found(Archived, d.at(o), "its object "+o.Key+" is in an archive storage class and cannot be read",
		"restore the object, and change the lifecycle rule that archives it")
}

// localIndexOf returns the local index of a remote segment, or nil if there is none.
func (c *checker) localIndexOf(d *directory, o object) (index []byte) {
	stem, evicted := strings.CutSuffix(o.markerFile.name, backing.RemoteSuffix)
	if !evicted {
		return nil
	}
	_ = inDir(c.Root, path.Join(".", d.path), func(dir int) error {
		// without it, reads use the uploaded index
		index, _ = durable.ReadFile(dir, stem+bucket.IndexSuffix, maxIndexFile)
		return nil
	})
	return index
}

// trackingReader stops reading when its context ends, and records the last read error. It does not
// record data that cannot be decoded, because that is damage and not a failure to read.
type trackingReader struct {
	ctx    context.Context
	r      io.Reader
	failed error
}

func (r *trackingReader) Read(p []byte) (n int, err error) {
	if err = r.ctx.Err(); err == nil {
		n, err = r.r.Read(p)
	}
	if err != nil && err != io.EOF && !errors.Is(err, remote.ErrCorrupt) {
		r.failed = err
	}
	return n, err
}
