package backing

// AttachesDir is the directory in .tierfs that has an empty file, named by the plan's id, for each
// attach plan of which the store may have a confirmation.
const AttachesDir = "attaches"

// Attachment records in .tierfs-partition that `tierfs attach` has built a directory.
type Attachment struct {
	Plan string `json:"plan"` // the plan's id
	// Digest identifies the plan's content, which an operator may have edited.
	Digest string `json:"digest"`
	// End is the log end offset with which the directory was built. All earlier segments were
	// verified and synced.
	End uint64 `json:"end"`
}
