package objstore

import "errors"

// ErrBadObject means that the store twice returned data that the reader's check rejects. The error
// names the key and the offset.
var ErrBadObject = errors.New("bad object")
