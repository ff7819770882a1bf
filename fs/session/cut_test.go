package session

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// A writer changes a table as a daemon does, and tracks the table's expected contents.
type writer struct {
	table *Table
	rand  *rand.Rand
	nodes map[uint64]slotOf[InodeSlot, Inode]
	opens map[uint64]slotOf[HandleSlot, Open]

	// The inode, the open file and the start that the current operation may change.
	node, open uint64
	start      Startup
}

type slotOf[S, R any] struct {
	slot S
	rec  R
}

func newWriter(t *Table, seed uint64) *writer {
	return &writer{table: t, rand: rand.New(rand.NewPCG(seed, seed)),
		nodes: map[uint64]slotOf[InodeSlot, Inode]{}, opens: map[uint64]slotOf[HandleSlot, Open]{}}
}

func (w *writer) anyNode() uint64 {
	keys := keysOf(w.nodes)
	return keys[w.rand.IntN(len(keys))]
}

func (w *writer) step() error {
	switch op := w.rand.IntN(11); {
	case len(w.nodes) == 0 || (op < 2 && len(w.nodes) < 60):
		return w.addNode()
	case op < 4 && len(w.opens) < 60:
		return w.addOpen()
	case op < 5 && len(w.opens) > 0:
		keys := keysOf(w.opens)
		w.open = keys[w.rand.IntN(len(keys))]
		w.table.DropHandle(w.opens[w.open].slot)
		delete(w.opens, w.open)
	case op < 6:
		w.dropNode()
	case op < 7:
		return w.table.NoteExchange(Exchange{Unique: w.rand.Uint64() | 1,
			Before: [2]linux.Handle{fileOf("x"), fileOf(strconv.Itoa(op))}})
	case op < 8:
		return w.table.SetMount(fmt.Sprint(w.rand.Uint64()), "name")
	case op < 9:
		w.start = Startup{PID: 1 + w.rand.Uint32N(maxStartups), Born: 1 + w.rand.Uint64N(2)}
		if w.rand.IntN(3) == 0 {
			w.table.DropStart(w.start)
		} else if w.rand.IntN(2) == 0 {
			w.start.Until = time.Unix(0, w.rand.Int64N(9)+1)
			w.table.SetStart(w.start)
		} else {
			w.table.SetStart(w.start)
		}
	default:
		w.change()
	}
	return nil
}

func (w *writer) addNode() error {
	w.node = w.table.NextNode()
	in := Inode{Number: w.node, Handle: fileOf(fmt.Sprintf("%d-%d", w.node, w.rand.Uint64())),
		Format: unix.S_IFREG, Lookups: 1 + w.rand.Uint64N(9)}
	slot, err := w.table.AddInode(in)
	w.nodes[in.Number] = slotOf[InodeSlot, Inode]{slot, in}
	return err
}

func (w *writer) addOpen() error {
	w.open = w.table.NextHandle()
	o := Open{Number: w.open, Node: w.anyNode(), Flags: w.rand.Uint32(), Unique: w.rand.Uint64()}
	slot, err := w.table.AddHandle(o)
	w.opens[o.Number] = slotOf[HandleSlot, Open]{slot, o}
	return err
}

func (w *writer) dropNode() {
	id := w.anyNode()
	for _, o := range w.opens {
		if o.rec.Node == id {
			return
		}
	}
	w.node = id
	w.table.DropInode(w.nodes[id].slot)
	delete(w.nodes, id)
}

func (w *writer) change() {
	w.node = w.anyNode()
	n := w.nodes[w.node]
	switch w.rand.IntN(3) {
	case 0:
		n.rec.Lookups++
		w.table.SetLookups(n.slot, n.rec.Lookups)
	case 1:
		n.rec.Kept = !n.rec.Kept
		w.table.SetKept(n.slot, n.rec.Kept)
	case 2:
		n.rec.SyncError = unix.Errno(w.rand.IntN(100))
		w.table.SetSyncError(n.slot, n.rec.SyncError)
	}
	w.nodes[w.node] = n
}

// same fails the test if anything in a table differs from before the operation, other than what the
// operation may change.
func (b before) same(t *testing.T, interrupted *Table, w *writer) {
	t.Helper()
	got := contentOf(interrupted)
	nodes := slices.DeleteFunc(got.nodes, func(in Inode) bool { return in.Number == w.node })
	want := slices.DeleteFunc(slices.Clone(b.nodes), func(in Inode) bool { return in.Number == w.node })
	if !slices.Equal(nodes, want) {
		t.Fatalf("inodes but for %d: got %+v, want %+v", w.node, nodes, want)
	}
	opens := slices.DeleteFunc(got.opens, func(o Open) bool { return o.Number == w.open })
	wantOpens := slices.DeleteFunc(slices.Clone(b.opens), func(o Open) bool { return o.Number == w.open })
	if !slices.Equal(opens, wantOpens) {
		t.Fatalf("handles but for %d: got %+v, want %+v", w.open, opens, wantOpens)
	}
	others := func(s Startup) bool { return s.PID == w.start.PID && s.Born == w.start.Born }
	starts, wantStarts := slices.DeleteFunc(got.starts, others), slices.DeleteFunc(slices.Clone(b.starts), others)
	if !slices.Equal(starts, wantStarts) {
		t.Fatalf("starts but for %+v: got %+v, want %+v", w.start, starts, wantStarts)
	}
}

type before content

// keysOf returns the sorted keys of a map.
func keysOf[K ~uint64, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// After each memory store in a random sequence of operations, the table is consistent, and each
// change is applied completely or not at all.
func TestTableInterruptedAnywhere(t *testing.T) {
	table := smallTable(t)
	w := newWriter(table, 1)
	for i := range uint64(exchanges) { // fill all slots, so that each new exchange replaces an old one
		must(t, table.NoteExchange(Exchange{Unique: i + 1, Before: [2]linux.Handle{fileOf("old"), fileOf("older")}}))
	}
	var then before
	cuts := 0
	table.mem.stored = func() {
		cuts++
		interrupted, err := parseTable(alignedCopy(table.mem.bytes))
		if err != nil {
			t.Fatalf("cut %d: %v", cuts, err)
		}
		then.same(t, interrupted, w)
	}
	for range 400 {
		w.node, w.open, w.start = 0, 0, Startup{}
		then = before(contentOf(table))
		must(t, w.step())
		got := contentOf(table)
		if len(got.nodes) != len(w.nodes) || len(got.opens) != len(w.opens) {
			t.Fatalf("%d inodes and %d handles, want %d and %d", len(got.nodes), len(got.opens), len(w.nodes), len(w.opens))
		}
		for _, in := range got.nodes {
			if w.nodes[in.Number].rec != in {
				t.Fatalf("got %+v, want %+v", in, w.nodes[in.Number].rec)
			}
		}
		for _, o := range got.opens {
			if w.opens[o.Number].rec != o {
				t.Fatalf("got %+v, want %+v", o, w.opens[o.Number].rec)
			}
		}
	}
	if cuts < 2000 {
		t.Errorf("only %d cuts", cuts)
	}
}

const tableWriterVar = "TIERFS_SESSION_TEST_TABLE"

// TestTableWriter is the process that TestTableOfAKilledWriter kills.
func TestTableWriter(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv(tableWriterVar), 10, 64)
	if err != nil {
		return
	}
	table, err := OpenTable(3)
	must(t, err)
	w := newWriter(table, seed)
	for s, in := range table.Inodes() {
		w.nodes[in.Number] = slotOf[InodeSlot, Inode]{s, in}
	}
	for s, o := range table.Handles() {
		w.opens[o.Number] = slotOf[HandleSlot, Open]{s, o}
	}
	for steps := 0; ; steps++ {
		if steps == 50 {
			_, _ = os.Stdout.WriteString("go\n")
		}
		must(t, w.step())
	}
}

// A table is consistent whenever its writer is killed.
func TestTableOfAKilledWriter(t *testing.T) {
	table := smallTable(t)
	written := false
	for round := range 20 {
		cmd := exec.Command(os.Args[0], "-test.run", "^TestTableWriter$")
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", tableWriterVar, round+1))
		cmd.ExtraFiles = []*os.File{dupFile(t, table.FD())}
		out, err := cmd.StdoutPipe()
		must(t, err)
		var output bytes.Buffer
		cmd.Stderr = &output
		must(t, cmd.Start())
		b := make([]byte, 3)
		if n, err := out.Read(b); string(b[:n]) != "go\n" || err != nil {
			t.Fatalf("the writer does not start: %q, %v\n%s", b[:n], err, &output)
		}
		time.Sleep(time.Duration(rand.IntN(3000)) * time.Microsecond) // at any moment
		must(t, cmd.Process.Kill())
		_ = cmd.Wait()
		must(t, cmd.ExtraFiles[0].Close())
		again, err := OpenTable(table.FD())
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		// Each writer makes some fifty changes before it may be killed. One that is killed while it
		// replaces the text leaves none.
		written = written || contentOf(again).device != ""
		must(t, again.Close())
	}
	if !written {
		t.Error("nothing was written")
	}
}

func dupFile(t *testing.T, fd int) *os.File {
	t.Helper()
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	must(t, err)
	return os.NewFile(uintptr(dup), "table")
}
