package backing

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// KeyFilePrefix and the name of a store key form the name of a file in .tierfs that has a copy of
// the key's encrypted object. The file is empty if the disk was full.
const KeyFilePrefix = "key-"

// ReadKeyObjects returns the copies of the key objects in a backing directory, by key name. A copy
// that cannot be read is empty.
func ReadKeyObjects(root int) (map[string][]byte, error) {
	s, err := OpenState(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer s.Close()
	files := slices.Collect(maps.Keys(s.files))
	if s.dir >= 0 {
		if files, err = linux.Names(s.dir); err != nil {
			return nil, err
		}
	}
	objects := map[string][]byte{}
	for _, file := range files {
		if name, ok := strings.CutPrefix(file, KeyFilePrefix); ok {
			objects[name], _ = s.read(file, maxFile)
		}
	}
	return objects, nil
}

// WriteKeyObject durably saves the copy of a key object in a backing directory. If that fails, it
// tries to leave an empty file, which needs no free block and still shows that a key was in use.
func WriteKeyObject(root int, name string, object []byte) error {
	state, err := openDir(root, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	err = durable.WriteFile(state, KeyFilePrefix+name, object, 0o600)
	if err != nil && writeUnsynced(state, KeyFilePrefix+name, nil) == nil {
		_ = durable.SyncDir(state) // the caller retries
	}
	return err
}

// RolloutFile is the file in .tierfs that has the time at which a volume without an identity first saw
// that another volume of its cluster encrypts. Versions that do not know the file ignore it.
const RolloutFile = "encryption-rollout"

// RolloutBegan returns the time in the [RolloutFile]. If it cannot read one, it records and returns the
// present, so that a full or damaged disk does not stop the uploads.
func RolloutBegan(root int) (began time.Time) {
	state, err := openDir(root, StateDir)
	if err != nil {
		return time.Now()
	}
	defer unix.Close(state)

	if ReadJSON(state, RolloutFile, &began) != nil {
		began = time.Now()
		_ = WriteJSON(state, RolloutFile, began) // the next call tries again
	}
	return began
}

// EndRollout removes the [RolloutFile]. After an error, the next call tries again.
func EndRollout(root int) { _ = linux.Unlink(root, StateDir+"/"+RolloutFile, 0) }
