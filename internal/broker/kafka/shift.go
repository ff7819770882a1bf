package kafka

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// A Shift says how the batches of an attached segment are served: with leader epoch 0, with the
// Shift added to bits 48 to 62 of each producer id that is not negative, and with the CRC adjusted.
// The zero value leaves all bytes unchanged. Messages (magic 0 and 1) have neither field, and are
// never changed.
//
// The addition wraps from MaxShift to 1, not to 0. A shifted id is therefore never one that a
// cluster hands out, and two shifts never cancel each other.
type Shift uint16

// MaxShift is the highest valid Shift.
const MaxShift Shift = 1<<15 - 1

const (
	shiftBits = 48 // the lowest bit of a producer id that a Shift changes

	abortedSize       = 34 // of an entry in a .txnindex
	abortedProducerAt = 2
)

// NewShift returns a random Shift that is not zero.
func NewShift() Shift { return 1 + rand.N(MaxShift-1) }

// Valid reports whether s is at most [MaxShift].
func (s Shift) Valid() bool { return s <= MaxShift }

// Then returns the Shift that has the effect of s followed by next. The result is zero only if both
// are zero.
func (s Shift) Then(next Shift) Shift {
	sum := s + next
	if sum > MaxShift {
		sum -= MaxShift
	}
	return sum
}

// ProducerID returns the id with which a batch of the producer id is served.
func (s Shift) ProducerID(id int64) int64 {
	if id < 0 {
		return id
	}
	return int64(Shift(id>>shiftBits).Then(s))<<shiftBits | id&(1<<shiftBits-1)
}

// Batches rewrites whole batches in place. It does not verify them: a batch has a correct CRC
// afterwards if and only if it had one before. Batches fails with ErrCorrupt if p does not consist
// of whole batches, and has then rewritten those before the error. The zero Shift never fails.
func (s Shift) Batches(p []byte) error {
	for at := int64(0); s != 0 && at < int64(len(p)); {
		size, ok := BatchSize(p[at:])
		if !ok || size > int64(len(p))-at {
			return fmt.Errorf("%w: no whole batch at byte %d", ErrCorrupt, at)
		}
		s.rewriteHeader(p[at:], size)
		at += size
	}
	return nil
}

// TxnIndex returns a copy of the content of a .txnindex file with shifted producer ids. It fails
// with ErrCorrupt if index does not consist of whole entries of a known version.
func (s Shift) TxnIndex(index []byte) ([]byte, error) {
	out := slices.Clone(index)
	if s == 0 {
		return out, nil
	}
	for entry := range slices.Chunk(out, abortedSize) {
		if len(entry) != abortedSize || be.Uint16(entry) != 0 {
			return nil, fmt.Errorf("%w: a transaction index of %d bytes has an invalid entry", ErrCorrupt, len(index))
		}
		id := entry[abortedProducerAt:]
		be.PutUint64(id, uint64(s.ProducerID(int64(be.Uint64(id)))))
	}
	return out, nil
}

// BatchSize returns the size of the batch or message with which p begins. ok is false if p does not
// begin with a complete and plausible header.
func BatchSize(p []byte) (size int64, ok bool) {
	if len(p) < MinMessageSize {
		return 0, false
	}
	size = TotalSize(p)
	if IsMessage(p) {
		return size, size >= MinMessageSize
	}
	return size, p[MagicAt] == BatchMagic && min(size, int64(len(p))) >= HeaderSize
}

// rewriteHeader rewrites a header for which BatchSize has returned size. It needs none of the
// records, because a CRC is linear: the change of the CRC depends only on the changed bits and on
// the number of bytes that follow them.
func (s Shift) rewriteHeader(h []byte, size int64) {
	if h[MagicAt] != BatchMagic {
		return
	}
	be.PutUint32(h[LeaderEpochAt:], 0)
	old := be.Uint64(h[ProducerIDAt:])
	shifted := uint64(s.ProducerID(int64(old)))
	if shifted == old {
		return
	}
	be.PutUint64(h[ProducerIDAt:], shifted)
	changed := old ^ shifted // in the id's first two bytes, which a CRC register has in reverse order
	register := uint32(changed>>56) | uint32(changed>>shiftBits&0xff)<<8
	be.PutUint32(h[CRCAt:], be.Uint32(h[CRCAt:])^afterZeros(register, size-ProducerIDAt))
}
