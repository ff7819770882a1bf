//go:build nightly

package crash

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRequestThatCrashes makes one write panic in every daemon. After the second panic, the write
// fails with EIO and the log identifies the poison request. Other requests are unaffected.
func TestRequestThatCrashes(t *testing.T) { refusedWrite(t, "panic") }

// TestRequestThatHangs is the same for a write that makes each daemon hang.
func TestRequestThatHangs(t *testing.T) { refusedWrite(t, "hang") }

func refusedWrite(t *testing.T, order string) {
	for _, writes := range []string{writeback, through} {
		t.Run(writes, func(t *testing.T) {
			t.Parallel()
			v := newVolume(t, "", die, writes)
			v.must(v.restart())
			p := v.newPartition(uploaded.prefix())
			v.must(p.fill())
			path := p.log(0)
			v.must(v.eventually(path+" is uploaded", func() (bool, error) { return v.isUploaded(path), nil }))
			v.must(removeLater(v, p))
			v.startLoad(true)
			from := v.daemon.Log().Len()

			v.order(order + " mutate:tombstone") // before the changed segment's object gets its tombstone
			f, err := os.OpenFile(v.at(path), os.O_RDWR, 0)
			v.must(err)
			_, err = f.WriteAt([]byte{0, 0, 1, 7}, epochAt)
			if err = errors.Join(err, f.Sync(), f.Close()); !errors.Is(err, unix.EIO) {
				t.Errorf("the write got %v", err)
			}
			v.order()
			v.must(v.load.continues())
			v.must(errors.Join(v.stopLoad()...))

			output := v.daemon.Log().Text()[from:]
			if deaths := strings.Count(output, "the daemon died"); deaths != 2 {
				t.Errorf("%d daemons died", deaths)
			}
			_, line, _ := strings.Cut(output, "a request crashed or hung two daemons in a row")
			line, _, _ = strings.Cut(line, "\n")
			for _, want := range []string{"operation=write", path, "offset=", "bytes=", "pid="} {
				if !strings.Contains(line, want) {
					t.Errorf("the log does not say %q: %s", want, line)
				}
			}
			backingData, err := os.ReadFile(v.backingPath(path))
			v.must(err)
			if acknowledged, _ := v.ledger.of(path); string(backingData) != string(acknowledged) {
				t.Error("the refused write has changed the file")
			}
			v.must(v.touch(path, 8)) // the poison request has no lasting effect
			v.compareAll("after the write that crashed")
			v.must(v.daemon.Stop())
		})
	}
}
