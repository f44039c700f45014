// The mode scenarios: priorities, lite topics and an ordered retry. It prints outcomes as
// Scenarios.java does, and uses the same topics and groups.
package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
)

const (
	scenarioTimeout = time.Minute
	invisible       = 5 * time.Minute
)

func saw(name string, outcome any) { fmt.Printf("saw go.%s -> %v\n", name, outcome) }

func groupConfig(name string) *mq.Config {
	config := configuration()
	config.ConsumerGroup = name
	return config
}

func mustSend(producer mq.Producer, topic, body string, prepare func(*mq.Message)) {
	message := &mq.Message{Topic: topic, Body: []byte(body)}
	prepare(message)
	_, err := producer.Send(context.Background(), message)
	must(err)
}

// An inbox holds the bodies that a listener was given.
type inbox chan string

// The listener fails the first delivery of the body failOnce.
func (in inbox) listener(failOnce string) mq.PushConsumerOption {
	consume := func(message *mq.MessageView) mq.ConsumerResult {
		body := string(message.GetBody())
		in <- body
		if body == failOnce && message.GetDeliveryAttempt() == 1 {
			return mq.FAILURE
		}
		return mq.SUCCESS
	}
	return mq.WithPushMessageListener(&mq.FuncMessageListener{Consume: consume})
}

// take returns fewer than count bodies at the timeout.
func (in inbox) take(count int) (bodies []string) {
	timeout := time.After(scenarioTimeout)
	for len(bodies) < count {
		select {
		case body := <-in:
			bodies = append(bodies, body)
		case <-timeout:
			return bodies
		}
	}
	return bodies
}

func priorityOrder(producer mq.Producer) {
	priorities := []int{1, 0, 3, 2}
	for _, priority := range priorities {
		mustSend(producer, "priority", strconv.Itoa(priority), func(message *mq.Message) {
			must(message.SetPriority(int32(priority)))
		})
	}
	consumer, err := mq.NewSimpleConsumer(groupConfig("plain"),
		mq.WithSimpleAwaitDuration(5*time.Second),
		mq.WithSimpleSubscriptionExpressions(map[string]*mq.FilterExpression{"priority": mq.SUB_ALL}))
	must(err)
	must(consumer.Start())
	var bodies []string
	for range priorities {
		messages, err := consumer.Receive(context.Background(), 1, invisible)
		must(err)
		for _, message := range messages {
			bodies = append(bodies, string(message.GetBody()))
			must(consumer.Ack(context.Background(), message))
		}
	}
	saw("priority.order", bodies)
}

func liteTopics(producer mq.Producer) {
	in := make(inbox)
	consumer, err := mq.NewLitePushConsumer(groupConfig("exclusive"),
		mq.NewLitePushConsumerConfig("lite", invisible), in.listener(""))
	must(err)
	must(consumer.Start())
	must(consumer.SubscribeLite("go-a"))
	for n := range 3 {
		for _, liteTopic := range []string{"go-other", "go-a"} {
			mustSend(producer, "lite", fmt.Sprintf("%s-%d", liteTopic, n), func(message *mq.Message) {
				message.SetLiteTopic(liteTopic)
			})
		}
	}
	saw("lite.received", in.take(3))

	// This client leaves the quota of 2 to the server.
	must(consumer.SubscribeLite("go-b"))
	err = consumer.SubscribeLite("go-c")
	if status, ok := mq.AsErrRpcStatus(err); ok {
		saw("lite.third-subscription", fmt.Sprint("code ", status.GetCode()))
		return
	}
	must(err)
	saw("lite.third-subscription", "ok")
}

// The three messages are stored before the consumer starts, so they arrive in one batch.
func orderedRetry(producer mq.Producer) {
	for n := range 3 {
		mustSend(producer, "fifo", strconv.Itoa(n), func(message *mq.Message) { message.SetMessageGroup("g") })
	}
	in := make(inbox)
	consumer, err := mq.NewPushConsumer(groupConfig("ordered"), in.listener("0"),
		mq.WithPushSubscriptionExpressions(map[string]*mq.FilterExpression{"fifo": mq.SUB_ALL}))
	must(err)
	must(consumer.Start())
	saw("ordered-retry", in.take(4))
}

func scenarios() {
	producer, err := mq.NewProducer(configuration(), mq.WithTopics("priority", "lite", "fifo"))
	must(err)
	must(producer.Start())
	priorityOrder(producer)
	orderedRetry(producer)
	liteTopics(producer)
}
