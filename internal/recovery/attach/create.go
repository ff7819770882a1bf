package attach

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// maxRecords bounds the metadata records that one request creates. A controller refuses a request
// with more than 10,000.
const maxRecords = 5000

// createTopics is like [Kafka.CreateTopics], but it returns only final errors. It splits a request
// that would be too large, and retries after temporary failures. It waits for a controller mutation
// quota without a time limit, because that wait grows with the number of partitions. The quota also
// applies with validateOnly.
func (t Target) createTopics(ctx context.Context, topics []*attachplan.Topic, validateOnly bool) (Creation, error) {
	refused := map[string]error{}
	defaults := map[string]string{}
	for total := len(topics); len(topics) > 0; {
		n := batchSize(topics)
		batch := slices.Clone(topics[:n])
		err := retry(ctx, func() error {
			response, err := t.Kafka.CreateTopics(ctx, batch, validateOnly)
			if err != nil {
				return err
			}
			maps.Copy(defaults, response.Defaults)
			batch = slices.DeleteFunc(batch, func(topic *attachplan.Topic) bool {
				switch why := response.Failed[topic.Name]; {
				case errors.Is(why, ErrTransient):
					err = why
					return false
				case errors.Is(why, ErrThrottled):
					return false
				case why != nil:
					refused[topic.Name] = why
				}
				return true
			})
			return err
		})
		topics = slices.Concat(batch, topics[n:])
		if err == nil && len(batch) > 0 {
			t.progress("waiting for the controller mutation quota", int64(total-len(topics)), int64(total))
			clock.Sleep(ctx, pollInterval)
			err = ctx.Err()
		}
		if err != nil {
			return Creation{}, err
		}
	}
	return Creation{refused, defaults}, nil
}

// batchSize returns how many of the first topics fit into one request. That is at least one.
func batchSize(topics []*attachplan.Topic) int {
	records := 0
	for n, t := range topics {
		records += 1 + len(t.Partitions) + len(t.Configs)
		if n > 0 && records > maxRecords {
			return n
		}
	}
	return len(topics)
}
