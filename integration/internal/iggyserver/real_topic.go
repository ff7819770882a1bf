package iggyserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// httpTopic is partition 0 of a topic.
type httpTopic struct {
	*httpClient
	number    int
	path, dir string
}

func (c *httpClient) topic(number int) httpTopic {
	path := fmt.Sprint("/streams/0/topics/", number)
	return httpTopic{c, number, path, c.config.PartitionDir(number)}
}

// create adds topics until one gets the number, and deletes the others.
func (t httpTopic) create(ctx context.Context) error {
	number, err := t.add(ctx)
	switch {
	case err != nil || number == t.number:
		return err
	case number > t.number:
		return fmt.Errorf("topic %d exists", t.number)
	}
	return errors.Join(t.create(ctx), t.topic(number).remove(ctx))
}

// end returns the offset after the last message.
func (t httpTopic) end(ctx context.Context) (uint64, error) {
	var details struct {
		Partitions [1]struct {
			Last  uint64 `json:"current_offset"`
			Count uint64 `json:"messages_count"`
		}
	}
	err := t.call(ctx, "GET", t.path, nil, &details)
	if p := details.Partitions[0]; p.Last+p.Count > 0 {
		return p.Last + 1, err
	}
	return 0, err
}

// send first finds out where the log ends, because each payload depends on its offset.
func (t httpTopic) send(ctx context.Context, r Request, reply *Reply) (err error) {
	reply.Next = r.Offset
	if r.Offset == 0 {
		reply.Next, err = t.end(ctx)
		if err != nil {
			return err
		}
	}

	for _, count := range split(r.Count, r.Batch) {
		var messages []object
		for i := range uint64(count) {
			messages = append(messages, object{"id": 0, "payload": message(r.Life*generationLength+reply.Next+i, t.config.MessageSize)})
		}
		var sent struct {
			Confirmations [1]struct {
				Base uint64 `json:"base_offset"`
			}
		}
		body := object{"partitioning": object{"kind": "partition_id", "value": make([]byte, 4)}, "messages": messages}
		if err := t.call(ctx, "POST", t.path+"/messages", body, &sent); err != nil {
			return err
		}
		if base := sent.Confirmations[0].Base; base != reply.Next {
			return fmt.Errorf("a batch got the offset %d, want %d", base, reply.Next)
		}
		reply.Count += count
		reply.Next += uint64(count)
	}
	return nil
}

// poll reads until it has enough messages or a response has none, and compares them with those that
// were sent.
func (t httpTopic) poll(ctx context.Context, r Request, reply *Reply) error {
	for reply.Next = r.Offset; reply.Count < r.Count; {
		from := fmt.Sprint("kind=offset&value=", reply.Next)
		if r.Do == "consume" {
			from = "kind=next&value=0"
		}
		var polled struct {
			Messages []struct {
				Header  struct{ Offset uint64 }
				Payload []byte
			}
		}
		path := fmt.Sprintf("%s/messages?consumer_id=1&partition_id=0&count=%d&%s", t.path, min(r.Count-reply.Count, 1000), from)
		if err := t.call(ctx, "GET", path, nil, &polled); err != nil || len(polled.Messages) == 0 {
			return err
		}
		for _, m := range polled.Messages {
			sent := message(r.Life*generationLength+m.Header.Offset, t.config.MessageSize)
			followsGap := reply.Count > 0 && m.Header.Offset != reply.Next && !t.hasAnchor(m.Header.Offset)
			if !bytes.Equal(m.Payload, sent) || followsGap {
				return fmt.Errorf("message %d is not the one that was sent, or follows a gap", m.Header.Offset)
			}
			reply.Count++
			reply.Next = m.Header.Offset + 1
		}
		if r.Do == "consume" {
			if err := t.storeOffset(ctx, "1", reply.Next-1); err != nil {
				return err
			}
		}
	}
	if r.Do != "consume" {
		return nil
	}
	return await(ctx, func() bool {
		stored, ok, _ := (&partition{dir: t.dir}).storedOffset()
		return ok && stored+1 >= reply.Next
	})
}

func (t httpTopic) storeOffset(ctx context.Context, consumer string, offset uint64) error {
	return t.call(ctx, "PUT", t.path+"/consumer-offsets", object{"consumer_id": consumer, "partition_id": 0, "offset": offset}, nil)
}

func (t httpTopic) hasAnchor(start uint64) bool {
	_, err := os.Stat(filepath.Join(t.dir, iggy.AnchorName(start)))
	return err == nil
}

const (
	// checkpointFiles is the number of changed files at which the server takes a checkpoint.
	checkpointFiles = 1024
	// firstIdleConsumer is the id of the first consumer that exists only for checkpoints.
	firstIdleConsumer = 1000
)

// checkpoint stores the offsets of that many consumers, because no request asks for a checkpoint.
func (t httpTopic) checkpoint(ctx context.Context) error {
	logs, _ := filepath.Glob(filepath.Join(t.dir, "*.log")) // the pattern is valid
	first, _, _ := segment.ParseBaseOffset(filepath.Base(logs[0]))

	err := forIdleConsumers(func(consumer string) error { return t.storeOffset(ctx, consumer, first) })
	if err != nil {
		return err
	}
	return await(ctx, func() bool { return t.config.Links(t.number) <= 1 })
}

// deleteIdleConsumers deletes the offsets of a checkpoint, which would hold retention back.
func (t httpTopic) deleteIdleConsumers(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(t.dir, "offsets/consumers", strconv.Itoa(firstIdleConsumer))); err != nil {
		return nil
	}
	return forIdleConsumers(func(consumer string) error {
		return t.call(ctx, "DELETE", t.path+"/consumer-offsets/"+consumer+"?partition_id=0", nil, nil)
	})
}

func forIdleConsumers(do func(id string) error) error {
	var g errgroup.Group
	g.SetLimit(connections)
	for i := range checkpointFiles {
		g.Go(func() error { return do(strconv.Itoa(firstIdleConsumer + i)) })
	}
	return g.Wait()
}

// indexes returns the number of index files, which the server removes after their segments.
func (t httpTopic) indexes() int {
	names, _ := filepath.Glob(filepath.Join(t.dir, "*.index")) // the pattern is valid
	return len(names)
}

func (t httpTopic) retain(ctx context.Context, keep int) error {
	if err := t.deleteIdleConsumers(ctx); err != nil {
		return err
	}
	if err := t.call(ctx, "DELETE", fmt.Sprint(t.path, "/partitions/0?segments_count=", t.indexes()-keep), nil, nil); err != nil {
		return err
	}
	return await(ctx, func() bool { return t.indexes() == keep })
}

func (t httpTopic) remove(ctx context.Context) error {
	if err := t.call(ctx, "DELETE", t.path, nil, nil); err != nil {
		return err
	}
	return await(ctx, func() bool {
		_, err := os.Stat(t.dir)
		return errors.Is(err, fs.ErrNotExist)
	})
}
