package accident

import (
	"path"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/metrics/status"
)

// This file has the controls with an unusual setup, or with a passing fault of the store or the disk.

// These controls restart the brokers with a strict umask, and not as the owner of their directories.

const otherUser, sharedGroup = 1234, 2345

func groupAccess(w *world, _ *stored) obsolete {
	as := kafkasim.Identity{User: kafkasim.Ordinary().User, Groups: []int{sharedGroup}, Umask: 0o027}
	return w.restartAs(as, "chown -R 1234:2345 . && chmod -R g+w .")
}

func aclAccess(w *world, _ *stored) obsolete {
	as := kafkasim.Identity{User: kafkasim.Ordinary().User, Umask: 0o027}
	return w.restartAs(as, "chown -R 1234:1234 . && setfacl -R -m u:65534:rwX .")
}

func changedUID(w *world, _ *stored) obsolete {
	return w.restartAs(kafkasim.Identity{User: vfs.User{UID: otherUser}, Umask: 0o077}, "chgrp -R 0 . && chmod -R g+w .")
}

func rootBroker(w *world, _ *stored) obsolete {
	return w.restartAs(kafkasim.Identity{Umask: 0o027}, "true")
}

// restartAs stops each broker, runs a script in its log directory, and starts it with another identity.
func (w *world) restartAs(as kafkasim.Identity, script string) obsolete {
	for _, n := range w.nodes {
		n.stopBroker(cleanRestart)
		w.must(w.host().Shell(n.dir, script))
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
		undo := w.level.RefuseWrites(path.Join(StorePrefix, n.name, backing.StateDir))
		defer undo()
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

// stalledDisk freezes the first broker's disk until its status says so. The status must claim nothing
// meanwhile, and have no problem afterwards.
func stalledDisk(w *world, _ *stored) obsolete {
	n := w.nodes[0]
	var last status.Status
	isStalled := func() bool {
		var err error
		last, err = n.tierfs.LastStatus()
		w.must(err)
		return slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Code == "disk-stalled" })
	}

	thaw := w.host().Freeze(filepath.Dir(n.dir))
	defer thaw()
	w.await("the status reports the stall", isStalled)
	if last.Backup != nil && last.Backup.AgeSeconds == 0 {
		w.report(overclaimed, "the backup has no age during a stall")
	}

	thaw()
	w.await("the stall has ended", func() bool { return !isStalled() })
	return obsolete{}
}

// writeThrough is for a disk that is too small for the reserve of the write-back cache.
func writeThrough(p *Plan) { p.writes = through }
