package restore

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// errBrokerRan is returned if a broker has got past the guards of an unfinished restore. The
// broker's new topics and metadata would take the place of the restored ones.
var errBrokerRan = errors.New("a broker has run on this directory during an unfinished restore")

const restartAdvice = "stop the broker, and restore into a new, empty directory; " +
	"for --older, go back to the snapshot first; nothing was changed"

// guard keeps the broker from starting on the directory until it is mounted. It runs before the
// restore changes anything else. The lock stops a broker that has its own user. As root, Kafka
// stops at the unknown directory .tierfs, and Iggy at the wipe guard.
func (r *run) guard() error {
	r.origin.Guarded = r.needsWipeGuard()
	if r.origin.Guarded {
		if err := r.Step.Do("begin:guard", r.createWipeGuard); err != nil {
			return err
		}
	}
	if os.Geteuid() != 0 {
		return nil
	}
	return r.Step.Do("begin:lock", func() error { return backing.SaveAndRestrict(r.Root, r.owner) })
}

// needsWipeGuard reports whether the run changes the data directory of an Iggy server. If the
// volume is only the streams directory, the directory that the server wipes is outside it.
func (r *run) needsWipeGuard() bool {
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.journal.Planned)), maps.Keys(r.local))
	return r.restoresPartitions() &&
		slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "streams/") })
}

func (r *run) createWipeGuard() error {
	broker, err := layout.Find(layout.Iggy, 0)
	if err != nil {
		return err
	}
	dir, err := r.makeDirs(r.Root, broker.WipedDir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err = backing.CreateWipeGuard(dir); errors.Is(err, backing.ErrMutableGuard) {
		r.note("mount the directory before the server starts: nothing prevents "+
			"a startup without tierfs, which deletes the restored indexes (%v)", err)
		return nil
	}
	return err
}

// readOrigin reads how an unfinished restore began, and reports whether its staging directory is
// complete. It fails if Iggy has started since, which removes a wipe guard that is not immutable.
func (r *run) readOrigin() (complete bool, err error) {
	begun, complete, err := backing.Restoring(r.Root)
	if err != nil || !begun {
		return false, err
	}
	r.origin, err = backing.ReadOrigin(r.Root)
	if err != nil {
		return false, err
	}
	if r.origin.Guarded && !backing.HasWipeGuard(r.Root) {
		return false, fmt.Errorf("%w, and has removed %s; %s", errBrokerRan, backing.WipeGuard, restartAdvice)
	}
	return complete, nil
}

// checkNoNewPartitions fails if a broker has created partitions that would make a resumed run
// restore less than the first run had planned.
func (r *run) checkNoNewPartitions() error {
	if len(r.local) > 0 && (r.origin.Empty || (len(r.journal.Planned) > 0 && !r.restoresPartitions())) {
		return fmt.Errorf("%w, and has created partitions such as %s; %s", errBrokerRan, slices.Min(slices.Collect(maps.Keys(r.local))), restartAdvice)
	}
	return nil
}
