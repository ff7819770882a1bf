//go:build system

package accident

import (
	"os/exec"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/kafkasim"
	"github.com/tierfs/tierfs/internal/backing"
)

// claimsAll reports whether each log has a broker whose status says that all committed records are in the
// store. After a move, no broker may have both logs.
func (w *world) claimsAll() bool {
	claims := func(n *node) bool {
		b := n.status().Backup
		return b.AgeSeconds == 0 && !b.LastRound.IsZero()
	}
	return slices.ContainsFunc(w.logs[victim].running(), claims) && slices.ContainsFunc(w.logs[bystander].running(), claims)
}

// checkClaim requires the end of each log in the store if a status claims it. The backup must have seen
// the last commit.
func (w *world) checkClaim() {
	if w.plan.backup == noBackup || !w.claimsAll() {
		return
	}

	out := w.cat()
	for _, name := range []string{victim, bystander} {
		records := w.logs[name].records(w.logs[name].start)
		last := records[max(0, len(records)-1):]
		if missing := out.lacks(name, last); len(missing) > 0 && out.code == 0 {
			w.report(overclaimed, "%s: cat lacks %s", name, describe(missing))
		}
	}
}

// These controls restart the brokers with a strict umask, and not as the owner of their directories.

const otherUser, sharedGroup = 1234, 2345

func groupAccess(w *world, _ *stored) obsolete {
	as := kafkasim.Identity{UID: brokerUser, GID: brokerUser, Groups: []int{sharedGroup}, Umask: 0o027}
	return w.restartAs(as, "chown -R 1234:2345 . && chmod -R g+w .")
}

func aclAccess(w *world, _ *stored) obsolete {
	as := kafkasim.Identity{UID: brokerUser, GID: brokerUser, Umask: 0o027}
	return w.restartAs(as, "chown -R 1234:1234 . && setfacl -R -m u:65534:rwX .")
}

func changedUID(w *world, _ *stored) obsolete {
	return w.restartAs(kafkasim.Identity{UID: otherUser, Umask: 0o077}, "chgrp -R 0 . && chmod -R g+w .")
}

func rootBroker(w *world, _ *stored) obsolete {
	return w.restartAs(kafkasim.Identity{Umask: 0o027}, "true")
}

// restartAs stops each broker, runs a script in its log directory, and starts it with another identity.
func (w *world) restartAs(as kafkasim.Identity, script string) obsolete {
	for _, n := range w.nodes {
		n.stopBroker(cleanRestart)
		cmd := exec.CommandContext(w.ctx, "sh", "-c", `cd "$0" && `+script, n.dir)
		output, err := cmd.CombinedOutput()
		if err != nil {
			w.t.Fatalf("%s: %s: %v: %s", w.plan, script, err, output)
		}
		n.identity = as
	}
	w.reviveBrokers()
	return obsolete{}
}

// refusedBackup makes the tails and the manifests in the store read-only until every status shows the delay.
func refusedBackup(w *world, _ *stored) obsolete {
	if w.plan.backup == noBackup {
		return obsolete{}
	}

	for _, n := range w.nodes {
		tails := filepath.Join(w.store.Root, "tierfs", n.name, backing.StateDir)
		w.must(unix.Mount(tails, tails, "", unix.MS_BIND, ""))
		defer func() { w.must(unix.Unmount(tails, unix.MNT_DETACH)) }()
		w.must(unix.Mount("", tails, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	}

	w.produce(1)
	const rounds = 3
	w.await("every status shows the delay", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool {
			b := n.status().Backup
			return b.AgeSeconds < rounds*b.IntervalSeconds || b.Error == ""
		})
	})
	return obsolete{}
}
