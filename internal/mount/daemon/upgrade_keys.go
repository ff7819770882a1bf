package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/store/keystore"
)

// takeoverKeysTimeout ends checkKeysSurvive within the running daemon's checkTimeout.
const takeoverKeysTimeout = checkTimeout - 2*time.Second

// skipKeysPrefix begins the path of a binary whose `daemon --check` does not check the keys. The
// path is the only part of an upgrade request that 0.3.0 passes on to that command, and every version
// accepts this spelling of it.
const skipKeysPrefix = "/./"

// WithoutKeyCheck returns the spelling of a binary's absolute path with which an upgrade proceeds
// even if it discards an encryption key.
func WithoutKeyCheck(binary string) string { return skipKeysPrefix + strings.TrimPrefix(binary, "/") }

func skipsKeyCheck(binary string) bool { return strings.HasPrefix(binary, skipKeysPrefix) }

// checkBeforeUpgrade returns an error if an upgrade would discard a key that this daemon has, that
// the volume needs, and that cannot be loaded again.
func (m *keyMonitor) checkBeforeUpgrade(ctx context.Context, binary string) error {
	if skipsKeyCheck(binary) || slices.Contains(m.settings.current().Retention.AcceptRisks, identityLost) {
		return nil
	}
	return keysRefusal(m.checkIdentity(ctx))
}

// errKeysTimeout means that checkKeysSurvive has no result.
var errKeysTimeout = fmt.Errorf("the check of the encryption key did not finish within %s", takeoverKeysTimeout)

// keysRefusal adds advice to the error of a key check. It returns nil for nil.
func keysRefusal(err error) error {
	const override = "run `tierfs upgrade --skip-key-check`; see docs/reference/problems.md#identity-lost"
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errKeysTimeout):
		return fmt.Errorf("%w; try again, or if you have made sure that the identity works or is not needed, %s", err, override)
	}
	return fmt.Errorf("the running daemon may have the last copy of the encryption key, which an upgrade would discard: %w; "+
		"do not unmount or restart, put the identity back, and run `tierfs reload`; if the daemon has never had the key, %s", err, override)
}

// checkKeysSurvive returns an error if this binary could not load the volume's encryption keys, of
// which the running daemon may have the last copy. That daemon is the parent process, and is of a
// version without keyMonitor.checkBeforeUpgrade.
func checkKeysSurvive(c *config.Config) error {
	s := keystore.Settings(c.Encryption)
	var objects map[string][]byte
	root, found := parentsDirectory(c.Mount.Source)
	if found {
		defer unix.Close(root)
		var err error
		if objects, err = backing.ReadKeyObjects(root); err != nil {
			return fmt.Errorf("read the volume's copy of the encryption keys: %w", err)
		}
	}
	if len(objects) == 0 && (found || !s.HasIdentity()) { // no key is known to be in use
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), takeoverKeysTimeout)
	defer cancel()
	return keysRefusal(checkKeysLoad(ctx, s, objects, root))
}

// checkKeysLoad returns an error if the volume needs an identity that does not open its key objects.
// root is the backing directory, or -1. The error wraps errKeysTimeout if ctx ends first.
func checkKeysLoad(ctx context.Context, s keystore.Settings, objects map[string][]byte, root int) error {
	err := keystore.CheckIdentity(ctx, s, objects)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil && s.HasIdentity():
		return fmt.Errorf("%w, because reading the identity takes longer", errKeysTimeout)
	case !s.DecryptOnly || root < 0:
		return err
	}
	first, scanErr := check.FirstEncrypted(ctx, root)
	switch {
	case first != "":
		return err
	case scanErr == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%w, because the search for encrypted segments takes longer", errKeysTimeout)
	}
	return errors.Join(err, scanErr)
}

// parentsDirectory opens a directory through a descriptor of the parent process, because its path
// may lead into the mount.
func parentsDirectory(path string) (fd int, found bool) {
	dir := fmt.Sprintf("/proc/%d/fd/", os.Getppid())
	entries, _ := os.ReadDir(dir) // after an error, the directory is not found
	for _, e := range entries {
		if target, _ := os.Readlink(dir + e.Name()); target != path {
			continue
		}
		fd, err := unix.Open(dir+e.Name(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err == nil {
			return fd, true
		}
	}
	return -1, false
}
