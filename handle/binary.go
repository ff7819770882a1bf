package handle

import (
	"encoding/binary"
	"fmt"
)

// headerSize is the size of the header in a handle's binary encoding:
//
//	offset  size  field
//	0       4     type, i32 little-endian, chosen by the file system
//	4       1     n, the number of handle bytes, 1 to 128
//	5       n     handle bytes, opaque
const headerSize = 5

// AppendBinary appends the binary encoding of h to b. It fails with ErrInvalid for the zero value
// and for a handle that is longer than the kernel allows.
//
// Deprecated: tierfs does not use this method. Store Type and Bytes instead.
func (h Handle) AppendBinary(b []byte) ([]byte, error) {
	if err := h.validate(); err != nil {
		return b, err
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(h.Type))
	b = append(b, byte(len(h.Bytes)))
	return append(b, h.Bytes...), nil
}

// Parse decodes the binary encoding of a handle, which must fill b exactly. Errors wrap ErrInvalid.
//
// Deprecated: tierfs does not use this function. Store Type and Bytes instead.
func Parse(b []byte) (Handle, error) {
	if len(b) < headerSize {
		return Handle{}, fmt.Errorf("%w: %d bytes, need at least %d", ErrInvalid, len(b), headerSize)
	}
	if n := int(b[4]); len(b) != headerSize+n {
		return Handle{}, fmt.Errorf("%w: %d bytes for a handle of %d", ErrInvalid, len(b), n)
	}
	h := Handle{Type: int32(binary.LittleEndian.Uint32(b)), Bytes: string(b[headerSize:])}
	if err := h.validate(); err != nil {
		return Handle{}, err
	}
	return h, nil
}
