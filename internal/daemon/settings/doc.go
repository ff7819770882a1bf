// Package settings translates a [config.Config] into the terms of other packages, so that a mount
// and the offline commands interpret the settings in the same way. It also matches topic patterns.
package settings
