package backup_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/backup"
)

func TestAgeSurvivesRestart(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	dir, err := os.Open(t.TempDir())
	w.must(err)
	defer dir.Close()
	restart := func() {
		w.restart(n, func(o *backup.Options) { o.Backlog = &backing.BacklogFile{State: int(dir.Fd())} })
	}
	wantAge := func(age time.Duration, partition string) {
		t.Helper()
		if s := n.Status(); s.Age != age || s.Oldest != partition {
			t.Fatalf("the age is %v in %q, want %v in %q", s.Age, s.Oldest, age, partition)
		}
	}
	failRound := func() {
		t.Helper()
		if n.Round(t.Context()) == nil {
			t.Fatal("a round has succeeded without the store")
		}
	}

	idle := n.Create("idle-0", "t2", 0) // after a restart, its tail is not known to be stored either
	idle.Append(newBatch(0, 0, nil))
	idle.Watermark = idle.End
	restart()
	w.run(2)

	w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrThrottled })
	w.commit(10)
	failRound()
	for hours := range time.Duration(3) {
		restart()
		wantAge(hours*time.Hour, name)
		failRound()
		wantAge(hours*time.Hour, name)
		w.now = w.now.Add(time.Hour)
	}

	w.store.SetHook(nil)
	w.rounds(1)
	wantAge(0, "")
	restart()
	wantAge(0, "")
}
