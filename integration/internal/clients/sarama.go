package clients

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/clock"
)

func newSaramaClient(bootstrap string) (sarama.Client, error) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Group.ResetInvalidOffsets = false
	config.Consumer.Return.Errors, config.Producer.Return.Successes = true, true
	return sarama.NewClient([]string{bootstrap}, config)
}

func consumeWithSarama(ctx context.Context, o Options, topic string, t *tally) error {
	client, err := newSaramaClient(o.Bootstrap)
	if err != nil {
		return err
	}
	defer client.Close()
	group, err := sarama.NewConsumerGroupFromClient(o.Group+"-"+topic, client)
	if err != nil {
		return err
	}

	report := func(err error) {
		if err != nil && ctx.Err() == nil {
			t.add(fmt.Sprintf("error %s %v", topic, err))
			clock.Sleep(ctx, time.Second)
		}
	}
	var reporting sync.WaitGroup
	defer reporting.Wait()
	reporting.Go(func() {
		for err := range group.Errors() {
			report(err)
		}
	})

	for ctx.Err() == nil { // each call lasts for one generation
		report(group.Consume(ctx, []string{topic}, saramaHandler{t}))
	}
	return group.Close()
}

type saramaHandler struct{ tally *tally }

// Setup implements sarama.ConsumerGroupHandler.
func (saramaHandler) Setup(sarama.ConsumerGroupSession) error { return nil }

// Cleanup implements sarama.ConsumerGroupHandler.
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

// ConsumeClaim implements sarama.ConsumerGroupHandler.
func (h saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		h.tally.add(fmt.Sprintf("record %s %d %d %x", m.Topic, m.Partition, m.Offset, sha256.Sum256(m.Value)))
		session.MarkMessage(m, "")
	}
	return nil
}

func seekWithSarama(ctx context.Context, o SeekOptions) (string, error) {
	client, err := newSaramaClient(o.Bootstrap)
	if err != nil {
		return "", err
	}
	defer client.Close()

	topics, err := client.Topics()
	if err != nil {
		return "", err
	}
	slices.Sort(topics)
	text := strings.Join(topics, " ") + "\n"

	atTime, err := client.GetOffset(o.Topic, 0, o.Time.UnixMilli())
	if err != nil {
		return "", err
	}
	for _, offset := range []int64{o.Offset, atTime} {
		m, err := readWithSarama(ctx, client, o.Topic, offset)
		if err != nil {
			return "", err
		}
		text += fmt.Sprintln(m.Offset, len(m.Value))
	}

	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return "", err
	}
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: o.Topic})
	if code, ok := errors.AsType[sarama.KError](err); ok { // Sarama's text lacks the error's name
		text += fmt.Sprint(kerr.ErrorForCode(int16(code)))
	}
	return text, nil
}

func readWithSarama(ctx context.Context, client sarama.Client, topic string, offset int64) (*sarama.ConsumerMessage, error) {
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, offset)
	if err != nil {
		return nil, err
	}
	defer partition.Close()

	select {
	case m := <-partition.Messages():
		return m, nil
	case err := <-partition.Errors():
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
