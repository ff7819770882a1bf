package payload

import (
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
)

// AddSidecar adds an open sidecar file of the segment, such as its index.
func (p *Payload) AddSidecar(suffix string, fd int, size int64) {
	p.content.Others = append(p.content.Others, remote.SidecarFile{Suffix: suffix, Size: size, R: linux.Reader(fd)})
}

// sidecarPosition returns the position of a sidecar file in content.Others, or -1.
func (p *Payload) sidecarPosition(suffix string) int {
	return slices.IndexFunc(p.content.Others, func(f remote.SidecarFile) bool { return f.Suffix == suffix })
}

// readSidecar returns the content of a sidecar file, or nil if it is missing or unreadable.
func (p *Payload) readSidecar(suffix string) []byte {
	i := p.sidecarPosition(suffix)
	if i < 0 {
		return nil
	}
	f := p.content.Others[i]
	raw := make([]byte, f.Size)
	if n, _ := f.R.ReadAt(raw, 0); n < len(raw) {
		return nil
	}
	return raw
}

// newIndexVerifier returns a verifier for the segment's index. An unreadable index is left out of
// the upload.
func (p *Payload) newIndexVerifier(size int64) *backing.IndexVerifier {
	suffix := p.opt.Broker.IndexSuffix()
	raw := p.readSidecar(suffix)
	if i := p.sidecarPosition(suffix); i >= 0 && raw == nil {
		p.content.Others = slices.Delete(p.content.Others, i, i+1)
	}
	return backing.NewIndexVerifier(raw, size, p.opt.Broker.Format())
}

// useIndex moves the index from the other sidecar files to content.Index, where remote reads look
// up the boundaries of batches. A wrong index would make reads of an intact object fail, so it is
// left out of the upload, and reads locate the batches without it.
func (p *Payload) useIndex(verifier *backing.IndexVerifier) {
	i := p.sidecarPosition(p.opt.Broker.IndexSuffix())
	if i < 0 {
		return
	}
	index := p.content.Others[i]
	p.content.Others = slices.Delete(p.content.Others, i, i+1)

	if verifier.Err() != nil {
		p.opt.Log.Warn("an index does not match its segment and is not used", "segment", backing.SegmentName(p.opt.Start))
		return
	}
	p.content.Index = &index
}

// IndexEndsIn reports whether the last entry of one of a Kafka segment's indexes has an offset from
// first on, and below next.
func (p *Payload) IndexEndsIn(first, next uint64) bool {
	isInside := func(relative uint32) bool {
		offset := p.opt.Start + uint64(relative)
		return first <= offset && offset < next
	}

	offsets := kafka.OffsetIndex(p.readSidecar(bucket.IndexSuffix))
	times := kafka.TimeIndex(p.readSidecar(bucket.TimeIndexSuffix))
	inOffsets := offsets.Len() > 0 && isInside(offsets.At(offsets.Len()-1).Relative)
	inTimes := times.Len() > 0 && isInside(times.At(times.Len()-1).Relative)
	return inOffsets || inTimes
}
