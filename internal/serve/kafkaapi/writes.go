package kafkaapi

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var errReadOnly = errors.New("this server is a read replica, and accepts no records")

// produce answers with an error that no producer retries. A producer that wants no response loses its
// connection, as it does in Kafka.
func (*session) produce(_ context.Context, request *kmsg.ProduceRequest) (kmsg.Response, error) {
	if request.Acks == 0 {
		return nil, errReadOnly
	}

	response := request.ResponseKind().(*kmsg.ProduceResponse)
	message := errReadOnly.Error()
	for _, t := range request.Topics {
		refused := kmsg.ProduceResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			one := kmsg.NewProduceResponseTopicPartition()
			one.Partition, one.BaseOffset = p.Partition, -1
			one.ErrorCode, one.ErrorMessage = kerr.PolicyViolation.Code, &message
			refused.Partitions = append(refused.Partitions, one)
		}
		response.Topics = append(response.Topics, refused)
	}
	return response, nil
}

// initProducerID refuses an idempotent producer before its first record.
func (*session) initProducerID(_ context.Context, request *kmsg.InitProducerIDRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.InitProducerIDResponse)
	response.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	return response, nil
}
