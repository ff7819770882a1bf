package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/payload"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// A segment that is damaged before its upload adopts the shared upload of a healthy replica. Its own
// bytes are uploaded only if no such copy appears within the replicas' stagger delays, and its
// eviction looks for one again. Neither applies to a segment whose content an operator has accepted.

// goodCopySearch is an upload's state if its segment may be damaged.
type goodCopySearch struct {
	wanted    bool         // set if FindOrClaim is to look for a good copy
	otherwise func() error // if not nil, the file has nothing to upload, and this ends the upload
	chosen    bool         // set once the marker describes a good copy instead of the file
}

// uploadAttempts is what the failed uploads of a file leave for the next ones.
type uploadAttempts struct {
	verifyFirst  atomic.Bool               // set if an upload by the running digest has found a mismatch
	waitingSince atomic.Pointer[time.Time] // when the store was first found to have no good copy
	rejected     sync.Map                  // has the id of each good copy that could not be adopted
	kept         atomic.Bool               // see [IsKept]
}

// IsKept reports whether this process has verified the segment, and has then found that an operator
// has accepted its content with `tierfs check --repair --keep-local`.
func IsKept(f *File) bool {
	rare := f.rare()
	return rare != nil && rare.upload.kept.Load()
}

// noteKept sets the result of [File.Kept] for the segment that is open as fd.
func (u *Upload) noteKept(fd int, size int64) {
	if kept := backing.IsKept(fd, size); kept != IsKept(u.file) {
		u.file.ensureRare().upload.kept.Store(kept)
	}
}

// needCopy ends the verification of a file that is empty or unreadable. Unless the store has a good
// copy, the upload fails with the result of otherwise.
func (u *Upload) needCopy(otherwise func() error) error {
	if u.transfers.sharedKeyPrefix(u.p) == "" {
		return otherwise()
	}
	u.goodCopy = goodCopySearch{wanted: true, otherwise: otherwise}
	return nil
}

// chooseGoodCopy turns the upload into the adoption of a good copy under key, if there is one. For a
// segment that is known to be damaged, it otherwise fails with a [*share.ClaimedError] for as long as
// another replica may be about to upload one.
func (u *Upload) chooseGoodCopy(ctx context.Context, key string) error {
	good, ok, err := u.transfers.findGoodCopy(ctx, u.p, u.segment, u.Record.LogHash)
	if err != nil {
		return err
	}
	if !ok {
		return u.awaitGoodCopy()
	}

	if err := u.markSuspect(u.segment); err != nil { // the broker may still be repairing its log
		return err
	}
	u.Record = good
	u.Anomaly = nil
	u.share.key, u.share.found = key, good.UploadID
	u.goodCopy.chosen = true
	return nil
}

func (u *Upload) awaitGoodCopy() error {
	if u.Anomaly == nil || len(u.transfers.group.Others()) == 0 {
		return nil
	}
	since := loadOrInit(&u.file.ensureRare().upload.waitingSince, func() *time.Time { return new(time.Now()) })
	if until := since.Add(share.StaggerWindow); time.Now().Before(until) {
		return &share.ClaimedError{Until: until}
	}
	return nil
}

// refuseIfStoreHasBetter discards the marker of an unverified upload if a good copy has appeared
// since. The next upload adopts that copy.
func (e *eviction) refuseIfStoreHasBetter(ctx context.Context) error {
	f := e.s.File
	rec, _ := f.Record()
	if rec.Flags&marker.FlagBlockChecksums == 0 || backing.IsKept(e.fd, rec.Size) {
		return nil
	}

	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), storeCheckTimeout)
	defer cancel()
	_, ok, err := e.findGoodCopy(wait, e.p, e.s, rec.LogHash)
	if !ok || err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded || *f.rec != rec {
		return refuse(status.ReasonChanged)
	}
	return cmp.Or(e.markers.endUpload("evict:tombstone", f, byGoodCopy), refuse(status.ReasonChanged))
}

// findGoodCopy returns the marker of a shared upload that has what the broker wrote to a segment, or
// false if there is none. own is the digest of the file, in the form that its marker has.
func (tr *Transfers) findGoodCopy(ctx context.Context, p *Partition, s Segment, own marker.Digest) (marker.Marker, bool, error) {
	prefix := tr.sharedKeyPrefix(p)
	if prefix == "" {
		return marker.Marker{}, false, nil
	}
	isGood, err := tr.goodCopyTest(ctx, p, s, own)
	if err != nil {
		return marker.Marker{}, false, err
	}
	copies, err := tr.group.AdoptableAt(ctx, prefix, s.Start)
	if err != nil {
		return marker.Marker{}, false, fmt.Errorf("list the copies of %s: %w", s.Name(), err)
	}

	for _, c := range copies {
		info, err := tr.store.Head(ctx, c.Stem.Log())
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return marker.Marker{}, false, fmt.Errorf("inspect %s: %w", c.Stem.Log(), err)
		}
		rec, err := remote.MarkerOf(info.Metadata)
		_, isRejected := s.File.ensureRare().upload.rejected.Load(c.ID)
		isUsable := err == nil && !isRejected && !info.Archived && remote.ShiftOf(info.Metadata) == 0
		if isUsable && isGood(rec, info.Metadata) {
			rec.UploadID = c.ID
			return rec, true, nil
		}
	}
	return marker.Marker{}, false, nil
}

// goodCopyTest returns the function that recognizes a good copy of a segment by its marker and its
// metadata. It compares the digest of the broker's writes if that is known.
func (tr *Transfers) goodCopyTest(ctx context.Context, p *Partition, s Segment, own marker.Digest) (func(marker.Marker, map[string]string) bool, error) {
	key, err := activeKey(ctx, tr.store)
	if err != nil {
		return nil, err
	}
	fd, err := s.File.open(unix.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)

	found, written, ok := payload.SavedMismatch(fd)
	if key != nil {
		found, written = key.Digest(found), key.Digest(written)
	}
	if ok && found == own {
		return func(rec marker.Marker, _ map[string]string) bool { return rec.LogHash == written }, nil
	}

	files, _ := p.logFiles() // without them, no copy counts as good
	read := func(name string) ([]byte, error) { return files[name], nil }
	ours := tr.table.Broker().SegmentMetadata(read, s.Start, s.Next-1)
	return func(rec marker.Marker, theirs map[string]string) bool {
		isVerified := rec.Flags&marker.FlagBlockChecksums == 0
		return isVerified && rec.End == s.Next-1 && remote.IsEncrypted(rec) == (key != nil) && p.hasSameRecords(ours, theirs)
	}, nil
}

// hasSameRecords reports whether two segments with the same offsets have the same records, given
// their metadata. Kafka's replication guarantees that two replicas with the same leader epoch at an
// offset are equal up to that offset, unless the log cleaner has changed one of them.
func (p *Partition) hasSameRecords(ours, theirs map[string]string) bool {
	lastEpoch := func(metadata map[string]string) string {
		epochs := metadata[layout.LeaderEpochKey]
		epoch, _, _ := strings.Cut(epochs[strings.LastIndexByte(epochs, ',')+1:], ":")
		return epoch
	}
	sameEpoch := lastEpoch(ours) != "" && lastEpoch(ours) == lastEpoch(theirs)
	sameTopic := ours[layout.TopicIDKey] != "" && ours[layout.TopicIDKey] == theirs[layout.TopicIDKey]
	samePartition := !bucket.Truncated(p.Path()) || theirs[bucket.PartitionNameKey] == kafkaName(p.Name())
	isCompacted := p.Compacted() || theirs[bucket.CompactedKey] != ""
	return sameEpoch && sameTopic && samePartition && !isCompacted
}
