// Package tier opens a volume.
package tier

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume/segments"
)

type Tombstone = segments.Tombstone

var ErrNotOwner = segments.ErrNotOwner

const SignInterval = segments.SignInterval

type Identity = segments.Identity

const ReasonLeft = segments.ReasonLeft

const ReasonActive = segments.ReasonActive

const ReasonFloor = segments.ReasonFloor

const ReasonNotYet = segments.ReasonNotYet

const ReasonLinked = segments.ReasonLinked

const ReasonChanged = segments.ReasonChanged

const ReasonBounds = segments.ReasonBounds

const ReasonGone = segments.ReasonGone

const ReasonRemote = segments.ReasonRemote

const ReasonQuarantine = segments.ReasonQuarantine

const ReasonLost = segments.ReasonLost

const ReasonAway = segments.ReasonAway

const ReasonArchived = segments.ReasonArchived

var ErrQuarantined = segments.ErrQuarantined

type File = segments.File

type ListEntry = segments.ListEntry

type Dir = segments.Dir

type Entry = segments.Entry

var ErrUnsettled = segments.ErrUnsettled

const AnnounceInterval = segments.AnnounceInterval

type Kind = segments.Kind

const Write = segments.Write

const Truncate = segments.Truncate

const Allocate = segments.Allocate

const Attr = segments.Attr

type Mutation = segments.Mutation

var ErrLocked = segments.ErrLocked

func Known(root int) (bool, error) { return segments.Known(root) }

func Open(ctx context.Context, opt Options) (*Volume, error) { return segments.Open(ctx, opt) }

type Options = segments.Options

type Partition = segments.Partition

type Segment = segments.Segment

const ReasonHiddenFile = segments.ReasonHiddenFile

const ReasonHiddenName = segments.ReasonHiddenName

type Source = segments.Source

type Pace = segments.Pace

const ReasonRenewing = segments.ReasonRenewing

type Attached = segments.Attached

type AttachedDir = segments.AttachedDir

type Planting = segments.Planting

type Held = segments.Held

const ShareByCluster = segments.ShareByCluster

type Sharing = segments.Sharing

const ReasonStart = segments.ReasonStart

type BrokerStart = segments.BrokerStart

type StartKeeper = segments.StartKeeper

var ErrDenied = segments.ErrDenied

var ErrUnavailable = segments.ErrUnavailable

func WithCaller(ctx context.Context, tid uint32) context.Context {
	return segments.WithCaller(ctx, tid)
}

type State = segments.State

const Local = segments.Local

const Uploaded = segments.Uploaded

const Leaving = segments.Leaving

const Remote = segments.Remote

const Filling = segments.Filling

const Quarantined = segments.Quarantined

type Stored = segments.Stored

type Tally = segments.Tally

const ReasonNotWhole = segments.ReasonNotWhole

const ReasonSideFile = segments.ReasonSideFile

const ReasonUploaded = segments.ReasonUploaded

const ReasonWriting = segments.ReasonWriting

const ReasonTooLarge = segments.ReasonTooLarge

const ReasonNoPlace = segments.ReasonNoPlace

const ReasonEmpty = segments.ReasonEmpty

type UploadObject = segments.UploadObject

type Upload = segments.Upload

const ReasonKey = segments.ReasonKey

type NotWhole = segments.NotWhole

type Proof = segments.Proof

type Usage = segments.Usage

type Volume = segments.Volume

type Refused = segments.Refused

type Watch = segments.Watch

const ReasonUnsent = segments.ReasonUnsent

type Sync = segments.Sync
