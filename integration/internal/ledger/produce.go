package ledger

import (
	"cmp"
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Producer is one idempotent or transactional producer. Its methods must not be called concurrently.
type Producer struct {
	ledger *Ledger
	client *kgo.Client
	open   []int // serial numbers of the records in the open transaction
	txn    bool
}

// Producer returns a new producer, which the caller must close.
func (l *Ledger) Producer(to Target, transactional bool) (*Producer, error) {
	to.Options = append([]kgo.Opt{kgo.ProducerBatchMaxBytes(16 << 10)}, to.Options...) // the target may choose another size
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(to.Topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
	}
	if transactional { // the timeout is Kafka's maximum, so that a transaction stays open for a whole test
		options = append(options, kgo.TransactionalID(rand.Text()), kgo.TransactionTimeout(15*time.Minute))
	}
	client, err := to.client(options...)
	return &Producer{ledger: l, client: client, txn: transactional}, err
}

// Close closes the connection and leaves an open transaction open.
func (p *Producer) Close() { p.client.Close() }

// Send writes n records and waits for their acknowledgements. A transactional producer begins a
// transaction unless one is open.
func (p *Producer) Send(ctx context.Context, n int) error {
	// An idempotent producer does not give up a batch that may have been written.
	defer context.AfterFunc(ctx, p.Close)()
	if p.txn && len(p.open) == 0 {
		if err := p.client.BeginTransaction(); err != nil {
			return err
		}
	}
	var pending sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		serial, record := p.ledger.next()
		if p.txn {
			p.open = append(p.open, serial)
		}
		pending.Add(1)
		p.client.Produce(ctx, record, func(r *kgo.Record, err error) {
			defer pending.Done()
			errs[i] = err
			if err == nil {
				p.acknowledged(serial, r.Offset)
			}
		})
		if i+1 == int(p.ledger.partitions) {
			pending.Wait() // a new leader may otherwise accept the second batch before the first
		}
	}
	pending.Wait()
	return cmp.Or(errs...)
}

func (p *Producer) acknowledged(serial int, offset int64) {
	p.ledger.update(serial, func(e *entry) {
		e.offset = offset
		if !p.txn {
			e.outcome = committed
		}
	})
}

// End commits or aborts the open transaction.
func (p *Producer) End(ctx context.Context, commit bool) error {
	result := committed
	if !commit {
		result = aborted
		p.Abandon()
	}
	if err := p.client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
		return err
	}
	p.settle(result)
	p.open = nil
	return nil
}

// Abandon records that the open transaction will never be committed.
func (p *Producer) Abandon() { p.settle(aborted) }

func (p *Producer) settle(result outcome) {
	for _, serial := range p.open {
		p.ledger.update(serial, func(e *entry) { e.outcome = result })
	}
}

// Round writes n records. A transactional producer then commits them, or aborts them in every third
// round, beginning with round 1.
func (p *Producer) Round(ctx context.Context, round, n int) error {
	if err := p.Send(ctx, n); err != nil || !p.txn {
		return err
	}
	return p.End(ctx, round%3 != 1)
}

// Write runs rounds of n records each with a new producer.
func (l *Ledger) Write(ctx context.Context, to Target, transactional bool, rounds, n int) error {
	p, err := l.Producer(to, transactional)
	if err != nil {
		return err
	}
	defer p.Close()
	for round := range rounds {
		if err := p.Round(ctx, round, n); err != nil {
			return err
		}
	}
	return nil
}
