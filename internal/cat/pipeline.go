package cat

import (
	"context"
	"runtime"
	"slices"
)

const (
	// taskSize is the number of bytes of records that one goroutine formats. Each record counts with
	// recordOverhead more than its content.
	taskSize       = 128 << 10
	recordOverhead = 128
	// maxTaskOutput is the size of the lines at which a task pauses until they are written.
	maxTaskOutput = 16 * taskSize
)

// pipeline is the printer for formats other than Auto. It formats the records of one partition on
// all cores, and writes them in order.
type pipeline struct {
	ctx       context.Context
	job       *job
	prefix    []byte // as in lines
	undecoded *Undecoded

	filling *task   // collects records; may be nil
	running []*task // in the order of their records
	idle    []*task
	err     error // after which nothing is written
}

// task is a run of consecutive records, and the lines of those that are formatted.
type task struct {
	records  []record // that are not formatted yet
	content  []byte   // has the bytes of the records
	data     []byte
	ends     []int // of each line in data
	failures []failure
	err      error
	done     chan struct{}
}

// failure is a record that could not be decoded.
type failure struct {
	line   int // the index in task.ends
	offset uint64
	reason error
}

func (p *pipeline) add(rec *record) error {
	if p.filling == nil {
		p.filling = p.newTask()
	}
	t := p.filling
	t.records = append(t.records, record{
		offset: rec.offset, timestamp: rec.timestamp,
		key: t.keep(rec.key), value: t.keep(rec.value), headers: t.keep(rec.headers), id: t.keep(rec.id),
	})
	if len(t.content)+recordOverhead*len(t.records) < taskSize {
		return nil
	}
	p.start()
	return p.drain(max(2, 2*runtime.GOMAXPROCS(0)/int(max(1, p.job.reading.Load()))))
}

func (p *pipeline) newTask() *task {
	if len(p.idle) == 0 {
		return &task{content: make([]byte, 0, taskSize), done: make(chan struct{}, 1)}
	}
	t := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return t
}

// keep returns a copy of the bytes that is valid until the task is reused. Only nil becomes nil.
func (t *task) keep(b []byte) []byte {
	if b == nil {
		return nil
	}
	t.content = append(t.content, b...)
	return t.content[len(t.content)-len(b):]
}

func (p *pipeline) start() {
	t := p.filling
	if t == nil {
		return
	}
	p.filling = nil
	p.running = append(p.running, t)
	go func() {
		p.format(t)
		t.done <- struct{}{}
	}()
}

// format replaces the lines of a task with those of its next records.
func (p *pipeline) format(t *task) {
	t.data = t.data[:0]
	t.ends = t.ends[:0]
	t.failures = t.failures[:0]
	for len(t.ends) < len(t.records) && len(t.data) < maxTaskOutput {
		rec := &t.records[len(t.ends)]
		data, reason, err := p.job.appendFormatted(p.ctx, t.data, p.prefix, rec)
		if err != nil {
			t.err = err
			break
		}
		if reason != nil {
			t.failures = append(t.failures, failure{len(t.ends), rec.offset, reason})
		}
		t.data = data
		t.ends = append(t.ends, len(data))
	}
	t.records = slices.Delete(t.records, 0, len(t.ends))
}

// drain waits for the oldest tasks and writes their lines, until only the given number is running.
func (p *pipeline) drain(running int) error {
	for len(p.running) > running {
		t := p.running[0]
		p.running = slices.Delete(p.running, 0, 1)
		<-t.done
		if p.err == nil {
			p.err = p.write(t)
		}
	}
	return p.err
}

// write writes all records of a task.
func (p *pipeline) write(t *task) error {
	for {
		written, err := p.job.out.write(t.data, t.ends)
		for _, f := range t.failures {
			if f.line < written {
				p.undecoded.add(f.offset, f.reason)
			}
		}
		switch {
		case err != nil:
			return err
		case t.err != nil:
			return t.err
		case len(t.records) == 0 && cap(t.content)+cap(t.data) > 2*maxTaskOutput:
			return nil // the buffers of a large record are not kept
		case len(t.records) == 0:
			t.content = t.content[:0]
			p.idle = append(p.idle, t)
			return nil
		}
		p.format(t)
	}
}

// flush leaves the tasks running, unless their records may be the last ones that are wanted.
func (p *pipeline) flush() error {
	if p.job.out.limited {
		return p.finish()
	}
	return p.err
}

func (p *pipeline) finish() error {
	p.start()
	return p.drain(0)
}
