package replicaseed

import (
	"context"
	"time"
)

// This file has the requests to Kafka that the broker waits for.

// A knownTopic has what the last response said about a topic's directories that are not to be seeded.
// A new topic therefore costs one request, and not one for each partition.
type knownTopic struct {
	inSync map[string]bool // the directories of in-sync replicas that the broker has yet to create
	err    error           // why Kafka did not describe the topic
	used   time.Time
}

// lookUp returns the partition's assignment, and whether the broker is fenced. Only the decision not to
// seed may come from an earlier response. Unless the replica is in sync, the assignment has a leader.
func (w *brokerWait) lookUp(ctx context.Context) (a assignment, fenced bool, err error) {
	switch t := w.topics[w.topic]; {
	case t == nil:
	case t.err != nil && w.began.Sub(t.used) < kafkaBackoff:
		return assignment{}, false, t.err
	case t.inSync[w.Name]:
		delete(t.inSync, w.Name)
		t.used = w.began
		return assignment{inSync: true}, false, nil
	}

	var v *view
	err = w.request(ctx, func(ctx context.Context) (err error) {
		v, err = w.kafka.describeNew(ctx, []string{w.topic}, w.Name)
		return err
	})
	if err != nil {
		return assignment{}, false, err
	}

	t := w.remember(v)
	a, assigned := v.replicas[w.Name]
	switch {
	case t.err != nil:
		err = t.err
	case v.isNew(w.topic, w.Name):
		err = errNewPartition
	case !assigned:
		err = refuse(reasonKafka, "Kafka does not list this broker among the partition's replicas")
	case !a.inSync && a.leaderless:
		err = refuse(reasonNoLeader, "the partition has no leader")
	}
	return a, v.address == "", err
}

// remember caches a response about the directory's topic.
func (w *brokerWait) remember(v *view) *knownTopic {
	t := &knownTopic{inSync: map[string]bool{}, used: time.Now()}
	w.topics[w.topic] = t

	switch err := v.errors[w.topic]; {
	case err == nil:
	case v.isNew(w.topic, w.Name):
		t.err = errNewPartition
	default:
		t.err = refuse(reasonKafka, "Kafka does not describe the %w", err)
	}

	for name, a := range v.replicas {
		if a.inSync && !w.exists(name) {
			t.inSync[name] = true
		}
	}
	return t
}

// request calls send with the time that the budget has left. After Kafka has failed, request returns the
// same error at once for kafkaBackoff, so that each further directory does not wait again.
func (w *brokerWait) request(ctx context.Context, send func(context.Context) error) error {
	left := time.Until(w.budget.deadline(w.began))
	switch {
	case w.stopped:
		return refuse(reasonRestart, "the mount is ending")
	case w.kafkaErr != nil && time.Since(w.kafkaUsed) < kafkaBackoff:
		return w.kafkaErr
	case left <= 0:
		return w.timedOut()
	}

	limited, cancel := context.WithTimeout(ctx, min(left, w.opt.Timeout-w.reserved()))
	defer cancel()
	err := send(limited)
	w.kafkaUsed = time.Now()
	w.kafkaErr = nil

	hadTooLittleTime := limited.Err() != nil && left < w.reserved()/2
	switch {
	case err == nil || ctx.Err() != nil:
		return err
	case hadTooLittleTime: // Kafka does not count as failing
		return w.timedOut()
	}
	w.kafkaErr = refuse(reasonKafka, "%w: %w", errKafkaFails, err)
	return w.kafkaErr
}

func (w *brokerWait) timedOut() error {
	return refuse(reasonTimeout, "the broker has already waited for kafka.auto_seed_timeout (%v) in the last minute", w.opt.Timeout)
}
