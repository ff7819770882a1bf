package main

import (
	"errors"
	"io"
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

// A volume keeps all its objects and holds if it is mounted again while `tierfs gc` waits for its name, or for others that may want its shared objects.
func TestGCOfVolumeThatReturns(t *testing.T) {
	for _, when := range []string{"type the volume's name", "needed by no other volume"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := sim.New(sim.Options{})
				b := replicatest.New(t, s, "kafka-1", 1)
				b.Upload()
				b.Close()
				for _, key := range s.Keys() {
					s.Touch(key, time.Now().Add(-time.Hour))
				}
				segments := func() []string {
					return slices.DeleteFunc(s.Keys(), func(key string) bool {
						return !slices.Contains([]string{".log", ".side", ".ref", ".doomed"}, path.Ext(key))
					})
				}
				before := segments()
				p := program{stdout: io.Discard, stderr: onLine{when, sync.OnceFunc(func() { b.Open() })}}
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
