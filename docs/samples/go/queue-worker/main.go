// Works off a topic as one of any number of workers, and leaves without repeats at SIGTERM.
//
// Usage: queue-worker ADDRESS GROUP TOPIC
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"samples/connection"
	q "thalweg/queue/v1"
)

var arguments = connection.Arguments("ADDRESS", "GROUP", "TOPIC")
var queue = q.NewQueueClient(connection.Open(arguments[0]))
var start = &q.ReceiveStart{GroupId: arguments[1], Topics: arguments[2:], Paced: true}
var stopping, _ = signal.NotifyContext(context.Background(), syscall.SIGTERM)
var workTime, _ = time.ParseDuration(os.Getenv("WORK_SECONDS") + "s")

// The acknowledgements without a result. If their stream fails, the next one sends them again.
var unanswered []*q.ReceiveRequest

func main() {
	connection.Repeat(work)
}

// For a failure that may pass, VERDICT_RELEASE has the job tried again.
func do(delivery *q.Delivery) *q.Settlement {
	if delivery.Record.Value == nil {
		return &q.Settlement{
			Token:   delivery.Token,
			Verdict: q.Verdict_VERDICT_REJECT,
			Cause:   "it has no value",
		}
	}
	time.Sleep(workTime) // Your work goes here. It may take five minutes.
	fmt.Printf("%s\n", delivery.Record.Value)
	return &q.Settlement{Token: delivery.Token, Verdict: q.Verdict_VERDICT_ACCEPT}
}

func work(ctx context.Context) error {
	if stopping.Err() != nil {
		return nil
	}
	stream, err := queue.Receive(ctx)
	if err != nil {
		return err
	}
	var sending sync.Mutex
	// Send reports no cause, so its errors are left to the next Recv.
	send := func(request *q.ReceiveRequest) {
		sending.Lock()
		defer sending.Unlock()
		_ = stream.Send(request)
	}
	send(&q.ReceiveRequest{Message: &q.ReceiveRequest_Start{Start: start}})
	for _, request := range unanswered {
		send(request)
	}
	drain := func() { send(&q.ReceiveRequest{Message: &q.ReceiveRequest_Drain{}}) }
	defer context.AfterFunc(stopping, drain)()
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		unanswered = unanswered[len(response.Results):]
		for _, delivery := range response.Deliveries {
			settle := &q.Settlements{Settlements: []*q.Settlement{do(delivery)}}
			request := &q.ReceiveRequest{Message: &q.ReceiveRequest_Settle{Settle: settle}}
			unanswered = append(unanswered, request)
			send(request)
		}
	}
}
