// Runs Apache's classic Go client through sends, retries, order and a transaction check:
// `classic-go NAMESRV`. The topics go-plain, go-orderly and go-half must exist.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"reflect"
	"sort"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const timeout = 60 * time.Second

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Leaves the transaction to its check, which commits it.
type undecided struct{}

func (undecided) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.UnknowState
}

func (undecided) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

// Starts a push consumer, which fails the first delivery of "retried", and returns its bodies.
func consume(nameServers []string, topic string, orderly bool) <-chan string {
	bodies := make(chan string, 100)
	push := must(rocketmq.NewPushConsumer(
		consumer.WithNameServer(nameServers), consumer.WithGroupName(topic),
		consumer.WithInstance(topic), consumer.WithConsumerOrder(orderly)))
	listen := func(ctx context.Context, got ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		if string(got[0].Body) == "retried" && got[0].ReconsumeTimes == 0 {
			concurrently, _ := primitive.GetConcurrentlyCtx(ctx)
			concurrently.DelayLevelWhenNextConsume = 1
			return consumer.ConsumeRetryLater, nil
		}
		bodies <- string(got[0].Body)
		return consumer.ConsumeSuccess, nil
	}
	check(push.Subscribe(topic, consumer.MessageSelector{}, listen))
	check(push.Start())
	return bodies
}

func expect(name string, bodies <-chan string, sorted bool, expected ...string) {
	var found []string
	for deadline := time.After(timeout); len(found) < len(expected); {
		select {
		case body := <-bodies:
			found = append(found, body)
		case <-deadline:
			log.Fatalf("%s: only %.20q", name, found)
		}
	}
	if sorted {
		sort.Strings(found)
	}
	if !reflect.DeepEqual(found, expected) {
		log.Fatalf("%s: expected %.20q, found %.20q", name, expected, found)
	}
	fmt.Println("ok", name)
}

func main() {
	rlog.SetLogLevel("error")
	nameServers, ctx := os.Args[1:], context.Background()
	message := func(topic, body string) *primitive.Message {
		return primitive.NewMessage(topic, []byte(body))
	}
	half := must(rocketmq.NewTransactionProducer(undecided{}, producer.WithNameServer(nameServers),
		producer.WithGroupName("half"), producer.WithInstanceName("half")))
	check(half.Start())
	must(half.SendMessageInTransaction(ctx, message("go-half", "checked")))

	plain := must(rocketmq.NewProducer(producer.WithNameServer(nameServers), producer.WithGroupName("plain")))
	check(plain.Start())
	large := strings.Repeat("large", 2000)
	must(plain.SendSync(ctx, message("go-plain", "retried")))
	must(plain.SendSync(ctx, message("go-plain", large)))
	must(plain.SendSync(ctx, message("go-plain", "batch 1"), message("go-plain", "batch 2")))
	must(plain.SendSync(ctx, message("go-plain", "delayed").WithDelayTimeLevel(1)))
	check(plain.SendOneWay(ctx, message("go-plain", "one-way")))
	order := strings.Split("5 3 8 1 9 2", " ")
	for _, body := range order {
		must(plain.SendSync(ctx, message("go-orderly", body)))
	}

	all := []string{"batch 1", "batch 2", "delayed", large, "one-way", "retried"}
	expect("plain", consume(nameServers, "go-plain", false), true, all...)
	expect("orderly", consume(nameServers, "go-orderly", true), false, order...)
	expect("half", consume(nameServers, "go-half", false), false, "checked")
}
