package main

import (
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/replicatest"
	"github.com/tierfs/tierfs/internal/sweep"
	"github.com/tierfs/tierfs/objstore/sim"
)

// onLine is an output that calls a function when it is given certain words.
type onLine struct {
	words string
	do    func()
}

func (o onLine) Write(b []byte) (int, error) {
	if strings.Contains(string(b), o.words) {
		o.do()
	}
	return len(b), nil
}

// A volume keeps all its objects and holds if it is mounted again while `tierfs gc` waits for its name, or for others that may want its shared objects,
// or when it has released those that another volume holds, too.
func TestGCOfVolumeThatReturns(t *testing.T) {
	const released = "all others are needed by other volumes"
	for _, when := range []string{"type the volume's name", "needed by no other volume", released} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := sim.New(sim.Options{})
				b := replicatest.New(t, s, "kafka-1", 1)
				b.Upload()
				b.Close()
				if when == released {
					other := replicatest.New(t, s, "kafka-2", 2)
					other.Upload()
				}
				for _, key := range s.Keys() {
					s.Touch(key, time.Now().Add(-time.Hour))
				}
				segments := func() []string {
					return slices.DeleteFunc(s.Keys(), func(key string) bool {
						return !slices.Contains([]string{".log", ".side", ".ref", ".doomed"}, path.Ext(key))
					})
				}
				before := segments()
				out := onLine{when, sync.OnceFunc(func() { b.Open() })}
				p := program{stdout: out, stderr: out}
				var c config.Config
				c.Store.Prefix = replicatest.Prefix
				err := p.gc(t.Context(), &c, s, "the store", gcRequest{volume: "kafka-1", yes: true, in: strings.NewReader("kafka-1\n")})
				if !errors.Is(err, sweep.ErrLives) {
					t.Errorf("got %v", err)
				}
				if after := segments(); !slices.Equal(after, before) {
					t.Errorf("the store has %v, and had %v", after, before)
				}
			})
		})
	}
}
