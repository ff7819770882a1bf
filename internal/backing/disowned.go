package backing

import "errors"

// These are further reasons, besides [ErrLocation], why a mount does not own its volume. The status
// has only the text of the reason, by which it chooses its advice.
var (
	ErrNameTaken    = errors.New("another volume has this name")
	ErrDiskReplaced = errors.New("it is the previous disk of this log directory") // comes with ErrNameTaken
	ErrOwnerMissing = errors.New("the owner object is missing")
)
