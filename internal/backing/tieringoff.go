package backing

import (
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// TieringOffFile is the empty file in .tierfs that turns tiering off for the whole volume, future
// topics included. Versions that do not know the file ignore it, and tier topics that are created
// while they run.
const TieringOffFile = "tiering-off"

// SetTieringOff durably creates [TieringOffFile]. state is the descriptor of .tierfs.
func SetTieringOff(state int) error { return durable.WriteFile(state, TieringOffFile, nil, 0o600) }

// TieringOff reports whether [TieringOffFile] exists. state is the descriptor of .tierfs.
func TieringOff(state int) (bool, error) { return linux.Exists(state, TieringOffFile) }
