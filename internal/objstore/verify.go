package objstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/objstore/stall"
)

// PutVerified runs a Put and then [Verify], to which it passes f and always. It skips Verify if the
// Put's response is sufficient: the store enforces checksums, and has returned or verified the
// body's checksum.
func PutVerified(ctx context.Context, s Store, key string, body Body, opts PutOptions, f Features, always bool) error {
	result, err := s.Put(ctx, key, body, opts)
	if err != nil {
		return err
	}
	if result.Verified && f.EnforcesChecksum && !always {
		return nil
	}
	return Verify(ctx, s, key, body, f, always)
}

// Verify checks that the object under key equals body. If the store enforces checksums
// (f.EnforcesChecksum, see Probe), it has verified the bytes on upload, and the size and checksum
// from a Head are sufficient. Otherwise, or if the store has no checksum for this object, or if
// always is set, Verify reads the whole object back in constant memory.
//
// The error is ErrChecksum if the object differs, and ErrNotFound if it is missing.
func Verify(ctx context.Context, s Store, key string, body Body, f Features, always bool) error {
	info, err := s.Head(ctx, key)
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	if info.Size != body.Size {
		return fmt.Errorf("%w: %s has %d bytes, not %d", ErrChecksum, key, info.Size, body.Size)
	}
	if info.HasCRC && info.CRC64NVME != body.CRC64NVME {
		return fmt.Errorf("%w: %s has CRC-64 %016x, not %016x", ErrChecksum, key, info.CRC64NVME, body.CRC64NVME)
	}
	if f.EnforcesChecksum && info.HasCRC && !always {
		return nil
	}
	return readBack(ctx, s, key, body)
}

// Same reports whether the object under key has body's bytes. It compares the size and the stored
// checksum, or reads the object if the store has no checksum. Same resolves a conditional Put whose
// response was lost or said that the key exists.
func Same(ctx context.Context, s Store, key string, body Body) (bool, error) {
	info, err := s.Head(ctx, key)
	if err != nil {
		return false, err
	}
	if info.Size != body.Size {
		return false, nil
	}
	if info.HasCRC {
		return info.CRC64NVME == body.CRC64NVME, nil
	}
	sum, err := storedChecksum(ctx, s, key, body.Size)
	return sum == body.CRC64NVME, err
}

// ResolvePut returns the final result of a Put that ended with putErr. A Put with IfAbsent may have
// stored body although its response was lost, or may have found the object that an earlier attempt
// stored. In these cases ResolvePut checks the store. It returns any other putErr unchanged.
func ResolvePut(ctx context.Context, s Store, key string, body Body, opts PutOptions, putErr error) error {
	unclear := errors.Is(putErr, ErrExists) || Retryable(putErr)
	if !unclear || !opts.IfAbsent || ctx.Err() != nil {
		return putErr
	}
	same, err := Same(ctx, s, key, body)
	switch {
	case same:
		return nil
	case err == nil:
		return fmt.Errorf("put %s: %w", key, ErrExists)
	case !errors.Is(putErr, ErrExists):
		return putErr
	case errors.Is(err, ErrNotFound):
		return fmt.Errorf("put %s: %w: a conflicting object existed and has since been deleted", key, ErrTransient)
	}
	return err
}

func readBack(ctx context.Context, s Store, key string, body Body) error {
	sum, err := storedChecksum(ctx, s, key, body.Size)
	if err != nil {
		return fmt.Errorf("verify %s: %w", key, err)
	}
	if sum != body.CRC64NVME {
		return fmt.Errorf("%w: %s was read back with CRC-64 %016x, not %016x", ErrChecksum, key, sum, body.CRC64NVME)
	}
	return nil
}

func storedChecksum(ctx context.Context, s Store, key string, size int64) (uint64, error) {
	if size == 0 {
		return BytesBody(nil).CRC64NVME, nil
	}
	r, err := s.GetRange(ctx, key, 0, size)
	if err != nil {
		return 0, err
	}

	r = stall.Download(ctx, r) // s is bare if a backend resolves the result of its Put
	sum, err := Checksum(r, size)
	r.Close() // all bytes were read, or err has the reason
	return sum, err
}
