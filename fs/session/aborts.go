package session

const (
	abortsAt = 2048
	// maxAborts is the number of aborts that the table can store. An abort usually lasts for a few
	// milliseconds.
	maxAborts = 256
	// threadBits is the size of a thread ID, which the kernel limits to PID_MAX_LIMIT.
	threadBits = 22
)

// An Abort is a thread of the broker whose fstat(2) calls on a file must fail, so that it closes a TLS
// connection after a failed read.
type Abort struct {
	Thread uint32
	Node   uint64 // the number of the file's inode in the table
}

// word encodes the abort in one word, so that a daemon cannot die between two halves of it.
func (a Abort) word() uint64 { return a.Node<<threadBits | uint64(a.Thread) }

// Aborts returns all aborts in the table.
func (t *Table) Aborts() (all []Abort) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range maxAborts {
		if word := t.mem.get64(abortsAt + 8*i); word != 0 {
			all = append(all, Abort{Thread: uint32(word % (1 << threadBits)), Node: word >> threadBits})
		}
	}
	return all
}

// AddAbort adds an abort. It returns false if the table is full.
func (t *Table) AddAbort(a Abort) bool { return t.replaceAbort(0, a.word()) }

// DropAbort removes an abort.
func (t *Table) DropAbort(a Abort) { t.replaceAbort(a.word(), 0) }

// replaceAbort replaces the first word that has the value old, and reports whether there was one.
func (t *Table) replaceAbort(old, word uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range maxAborts {
		if at := abortsAt + 8*i; t.mem.get64(at) == old {
			t.mem.set64(at, word)
			return true
		}
	}
	return false
}
