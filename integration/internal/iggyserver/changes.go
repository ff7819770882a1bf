package iggyserver

import (
	"errors"
	"os"
)

// retain deletes the oldest segments but for keep, after a checkpoint.
func (p *partition) retain(keep int) error {
	err := p.checkpoint()
	for err == nil && len(p.segments) > max(keep, 1) {
		err = p.drop(p.segments[0])
		p.segments = p.segments[1:]
	}
	return err
}

// drop closes and deletes the files of a segment.
func (p *partition) drop(s *segmentFiles) (err error) {
	if s.reader != nil {
		err = s.reader.Close()
		s.reader = nil
	}
	return errors.Join(err, os.Remove(p.path(s.start, ".log")), os.Remove(p.path(s.start, ".index")))
}

// remove deletes the directory while files in it are still open.
func (p *partition) remove() error { return errors.Join(removeAll(p.dir), p.closeFiles()) }

// transfer writes a copy of each segment, deletes the originals, and renames the copies, indexes
// first.
func (p *partition) transfer() error {
	if err := errors.Join(p.checkpoint(), p.reserve(0)); err != nil {
		return err
	}

	suffixes := []string{".index", ".log"}
	for _, s := range p.segments {
		for _, suffix := range suffixes {
			content, err := os.ReadFile(p.path(s.start, suffix))
			if err == nil {
				err = os.WriteFile(p.path(s.start, suffix+".staging"), content, 0o644)
			}
			if err != nil {
				return err
			}
		}
	}
	for _, s := range p.segments {
		if err := errors.Join(p.drop(s), os.RemoveAll(p.linkPath(s.start))); err != nil {
			return err
		}
	}
	for _, suffix := range suffixes {
		for _, s := range p.segments {
			if err := os.Rename(p.path(s.start, suffix+".staging"), p.path(s.start, suffix)); err != nil {
				return err
			}
		}
		if err := syncDir(p.dir); err != nil {
			return err
		}
	}
	return errors.Join(p.closeFiles(), p.recover())
}
