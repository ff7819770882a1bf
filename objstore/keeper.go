package objstore

import "context"

// A DeletedKeeper is a store whose bucket can keep the content of deleted objects.
type DeletedKeeper interface {
	// KeepsDeleted returns the settings of the bucket that do so. The error says what it could not check.
	KeepsDeleted(ctx context.Context) ([]KeepingSetting, error)
}

// KeepingSetting is a setting of a bucket, with the steps that end its effect.
type KeepingSetting struct{ Name, Fix string }
