package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// iggySender has a server fill a new topic, read it, and delete it.
type iggySender struct {
	*iggyServer
	b bench
	// For each closed segment, dirty is its dirty MiB at the close, and closing is the duration of
	// the close in milliseconds.
	dirty, closing []float64
}

// send is how many megabytes a producer sends in a second.
func (s *iggySender) send(ctx context.Context) (float64, error) {
	if _, err := s.Do(ctx, iggyserver.Request{Do: "create", Topic: 1}); err != nil {
		return 0, err
	}
	sent, err := s.iggyServer.send(ctx, 1, s.b.scaled(iggySends))
	if err != nil {
		return 0, err
	}
	all := time.Duration(0)
	for _, r := range sent {
		all += r.Took
		if r.Rolled {
			s.dirty = append(s.dirty, float64(r.Dirty)/(1<<20))
			s.closing = append(s.closing, milliseconds(r.Closing))
		}
	}
	_, err = s.Do(ctx, iggyserver.Request{Do: "delete", Topic: 1})
	return float64(len(sent)) / 2 / all.Seconds(), err
}

// poll is how many megabytes of local data a consumer reads in a second.
func (s *iggySender) poll(ctx context.Context) (float64, error) {
	got, err := s.Do(ctx, iggyserver.Request{Do: "poll", Topic: 2, Count: 1 << 30})
	if err == nil && got.Count != 500*s.b.scaled(iggySends) {
		err = fmt.Errorf("a consumer got %d messages", got.Count)
	}
	return float64(got.Count) / 1000 / got.Took.Seconds(), err
}

// iggySendRows compares producer and consumer throughput, first with uploads paused, and reports
// the cost of closing a segment.
func iggySendRows(ctx context.Context, b bench) (rows []row, err error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	var all []*iggySender
	var sends, polls []side
	for _, writes := range []string{writeback, through, ""} {
		name, goal := writes, "0.9"
		if writes == "" {
			name, goal = "native", ""
		}
		s, err := b.newIggy(ctx, name, writes, rig.FS(bucket), iggyserver.Config{SegmentSize: 64 << 20})
		if s != nil {
			defer func() { err = joined(err, s.close()) }()
		}
		if err != nil {
			return nil, err
		}
		sender := &iggySender{iggyServer: s, b: b}
		if _, err := s.Do(ctx, iggyserver.Request{Do: "create", Topic: 2}); err != nil {
			return nil, err
		}
		if _, err := s.send(ctx, 2, b.scaled(iggySends)); err != nil {
			return nil, err
		}
		all = append(all, sender)
		sends = append(sends, side{name, goal, sender.send})
		polls = append(polls, side{name, goal, sender.poll})
	}
	for _, uploads := range []struct{ command, what string }{{"pause", "uploads paused"}, {"resume", "with uploads"}} {
		for _, s := range all {
			if s.d != nil {
				if _, err := s.d.Do(ctx, uploads.command, s.config.Dir); err != nil {
					return rows, err
				}
			}
			s.dirty, s.closing = nil, nil
		}
		more, err := compareAll(ctx, b.rounds, "Iggy, producer, "+uploads.what, "MB/s", sends...)
		rows = append(rows, more...)
		if err != nil {
			return rows, err
		}
		for _, s := range all {
			if len(s.closing) == 0 { // with -quick no segment is filled
				continue
			}
			rows = append(rows, row{what: "Iggy, dirty pages of a segment when it is closed, " + uploads.what, unit: "MiB", left: s.name, lefts: s.dirty},
				row{what: "Iggy, time to close a segment, " + uploads.what, unit: "ms", left: s.name, lefts: s.closing})
		}
	}
	more, err := compareAll(ctx, b.rounds, "Iggy, consumer of local segments", "MB/s", polls...)
	return append(rows, more...), err
}
