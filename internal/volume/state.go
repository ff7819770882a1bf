package volume

import (
	"fmt"
	"runtime/debug"

	"github.com/tierfs/tierfs/metrics/alert"
)

// State says where a file's data is.
type State uint8

// The states of a file. Evicting and Rehydrating are the two transitional states. In both, the
// backing file is named N.remote, the marker is in N.uploaded, and reads go to the store.
const (
	Local       State = iota // in the inode; no object has this data
	Uploaded                 // in the inode, unless that is damaged, and in an object: N.uploaded
	Evicting                 // being evicted: N.remote and N.uploaded, the inode not yet truncated
	Remote                   // in the object only: N.remote
	Rehydrating              // being rehydrated: N.remote and N.uploaded, the inode being rewritten
	Quarantined              // N.remote without a usable marker: reads fail
)

var stateNames = [...]string{"local", "uploaded", "leaving", "remote", "filling", "quarantined"}

func (s State) String() string { return stateNames[s] }

// remoteNamed reports whether the backing file is named N.remote.
func (s State) remoteNamed() bool { return s >= Evicting }

// hasLocalCopy reports whether both the inode and an object have the segment.
func (s State) hasLocalCopy() bool { return s == Uploaded || s == Evicting }

// readRemotely reports whether a READ goes to the store.
func (s State) readRemotely() bool { return s == Evicting || s == Remote || s == Rehydrating }

// A stateCause says why a file's state changes.
type stateCause uint8

const (
	// byOperation is a step that has changed the backing files.
	byOperation stateCause = iota
	// byRecovery derives the state from backing files that tierfs has found: in the scan after a
	// mount or a takeover, or when a lookup meets a name that the segment table does not explain.
	byRecovery
)

func (c stateCause) String() string { return [...]string{"operation", "recovery"}[c] }

// A transition is one change of a file's state.
type transition struct {
	by       stateCause
	from, to State
}

func (t transition) String() string { return fmt.Sprintf("%s to %s by %s", t.from, t.to, t.by) }

// legalTransitions lists every change that a file's state may undergo. A new File is Local.
// docs/internals/segment-lifecycle.md draws the same table.
var legalTransitions = map[transition]bool{
	{byOperation, Local, Uploaded}:          true, // an upload is committed, or the file replaces an uploaded one
	{byOperation, Uploaded, Local}:          true, // the upload ends; see fateOf
	{byOperation, Uploaded, Evicting}:       true, // an eviction has renamed the file
	{byOperation, Evicting, Uploaded}:       true, // the eviction is undone
	{byOperation, Evicting, Remote}:         true, // the inode has become the marker
	{byOperation, Evicting, Rehydrating}:    true, // the inode is truncated, but the marker is not written
	{byOperation, Remote, Rehydrating}:      true, // the marker in the inode is about to be overwritten
	{byOperation, Rehydrating, Remote}:      true, // a rehydration failed, or an eviction is finished
	{byOperation, Rehydrating, Rehydrating}: true, // writing the marker has failed again
	{byOperation, Rehydrating, Uploaded}:    true, // the file is rehydrated, or truncated to zero
	{byOperation, Rehydrating, Local}:       true, // an unlinked file is truncated to zero

	// Recovery meets a file for the first time.
	{byRecovery, Local, Local}:       true, // one of its hard links was still named N.remote
	{byRecovery, Local, Uploaded}:    true,
	{byRecovery, Local, Remote}:      true,
	{byRecovery, Local, Rehydrating}: true,
	{byRecovery, Local, Quarantined}: true,

	// Recovery meets a file again, under another hard link or in a retry of a failed scan. Each
	// name has its own N.uploaded, and a read of the marker can fail, so the verdicts can differ.
	// Evicting does not occur, because no eviction begins before the scan has seen all names of the
	// file.
	{byRecovery, Uploaded, Uploaded}:       true,
	{byRecovery, Uploaded, Remote}:         true,
	{byRecovery, Uploaded, Rehydrating}:    true,
	{byRecovery, Uploaded, Quarantined}:    true,
	{byRecovery, Remote, Uploaded}:         true,
	{byRecovery, Remote, Remote}:           true,
	{byRecovery, Remote, Rehydrating}:      true,
	{byRecovery, Remote, Quarantined}:      true,
	{byRecovery, Rehydrating, Uploaded}:    true,
	{byRecovery, Rehydrating, Remote}:      true,
	{byRecovery, Rehydrating, Rehydrating}: true,
	{byRecovery, Rehydrating, Quarantined}: true,
	{byRecovery, Quarantined, Uploaded}:    true,
	{byRecovery, Quarantined, Remote}:      true,
	{byRecovery, Quarantined, Rehydrating}: true,
	{byRecovery, Quarantined, Quarantined}: true,
}

// setState is the only function that changes a file's state. The caller holds f.mu exclusively, or
// has not published the file yet.
//
// An illegal transition is reported and applied all the same: the caller has already changed the
// backing files, and a state that contradicts them could serve a marker as segment data.
func (f *File) setState(to State, by stateCause) {
	t := transition{by, f.state, to}
	f.state = to
	f.dropDigest() // in the other states, the data changes without a mutation
	if t.from.hasLocalCopy() && !to.hasLocalCopy() {
		f.ensureTransfer().written = false
		f.table.damage.forget(f)
	}
	if !legalTransitions[t] {
		f.table.log.Error("illegal transition of a segment's state; this is a bug in tierfs, please report it",
			"transition", t.String(), "stack", string(debug.Stack()), alert.Event())
	}
}
