package process

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

// A fallback that cannot be kept or read must cost neither the reloaded settings nor the mount.
func TestUnusableFallback(t *testing.T) {
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now, later := config.Default(), config.Default()
	later.Backup.Enabled = true

	for name, reload := range map[string]func(*testing.T, *supervisor.Keeper){
		"full before a reload without a restart": func(t *testing.T, keeper *supervisor.Keeper) {
			fillStore(t, keeper)
			must(t, KeepReloaded(keeper, later, later))
		},
		"full before the reload": func(t *testing.T, keeper *supervisor.Keeper) {
			fillStore(t, keeper)
			if err := KeepReloaded(keeper, now, later); !errors.Is(err, supervisor.ErrFull) {
				t.Errorf("got %v", err)
			}
		},
		"full after the reload": func(t *testing.T, keeper *supervisor.Keeper) {
			must(t, KeepReloaded(keeper, now, later))
			fillStore(t, keeper)
		},
		"from a later version": func(t *testing.T, keeper *supervisor.Keeper) {
			must(t, KeepReloaded(keeper, now, later))
			f, err := newMemfd(keptFallback, []byte("cache.unknown = 1\n"))
			must(t, err)
			defer f.Close()
			must(t, keeper.Put(keptFallback, int(f.Fd())))
		},
	} {
		t.Run(name, func(t *testing.T) {
			keeper, err := supervisor.Connect(func(string) string { return "" })
			must(t, err)
			defer keeper.Close()
			must(t, keepSettings(keeper, keptSettings, now))

			reload(t, keeper)

			for range 2 {
				c, err := startupSettings(keeper, slog.New(slog.DiscardHandler))
				must(t, err)
				if !c.Backup.Enabled {
					t.Error("the next daemon starts without the reloaded settings")
				}
			}
		})
	}
}

func TestStartWithFullStore(t *testing.T) {
	keeper, err := supervisor.Connect(func(string) string { return "" })
	if err != nil {
		t.Fatal(err)
	}
	defer keeper.Close()
	fillStore(t, keeper)

	if starts, _, err := countStart(keeper); starts != 1 || err != nil {
		t.Errorf("got %d starts, and %v", starts, err)
	}
}

// The limit of startups also applies if the store has become full since the last successful one.
func TestStartsAreCountedInAFullStore(t *testing.T) {
	keeper, err := supervisor.Connect(func(string) string { return "" })
	if err != nil {
		t.Fatal(err)
	}
	defer keeper.Close()
	if err := resetStarts(keeper); err != nil {
		t.Fatal(err)
	}
	fillStore(t, keeper)

	for want := int64(1); want <= maxStarts+1; want++ {
		if starts, _, err := countStart(keeper); starts != want || err != nil {
			t.Fatalf("got %d starts and %v, want %d", starts, err, want)
		}
	}
}

// fillStore takes all of the supervisor's capacity, as files that are open but unlinked can.
func fillStore(t *testing.T, keeper *supervisor.Keeper) {
	t.Helper()
	f, err := newMemfd("filler", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	for i, width := 0, 255; width > 0; i++ {
		err := keeper.Put(fmt.Sprintf("%0*d", width, i), int(f.Fd()))
		if errors.Is(err, supervisor.ErrFull) {
			width--
		} else if err != nil {
			t.Fatal(err)
		}
	}
}
