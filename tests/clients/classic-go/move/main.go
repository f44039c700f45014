// The load of the migration tests, with default client settings: `move NAMESRV USER SECRET FILE`.
// It sends while FILE exists. tests/tests/migration/load.rs reads its output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const (
	keys     = 7
	lifetime = 35 * time.Minute
)

var (
	nameServers = strings.Split(os.Args[1], ";")
	user        = primitive.Credentials{AccessKey: os.Args[2], SecretKey: os.Args[3]}
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func consume(topic string, member int) {
	model := consumer.Clustering
	if topic == "go-broadcast" {
		model = consumer.BroadCasting
	}
	push, err := rocketmq.NewPushConsumer(
		consumer.WithNameServer(nameServers), consumer.WithCredentials(user), consumer.WithGroupName(topic),
		consumer.WithInstance(fmt.Sprint(topic, member)), consumer.WithConsumerModel(model),
		consumer.WithConsumerOrder(topic == "go-ordered"))
	check(err)
	listen := func(_ context.Context, got ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		body := string(got[0].Body)
		if topic == "go-plain" && strings.HasSuffix(body, "3") && got[0].ReconsumeTimes == 0 {
			return consumer.ConsumeRetryLater, nil
		}
		fmt.Println("got", topic, member, body)
		return consumer.ConsumeSuccess, nil
	}
	check(push.Subscribe(topic, consumer.MessageSelector{}, listen))
	check(push.Start())
}

func produce(topic string) {
	selector := producer.NewRoundRobinQueueSelector()
	if topic == "go-ordered" {
		selector = producer.NewHashQueueSelector()
	}
	sender, err := rocketmq.NewProducer(producer.WithNameServer(nameServers), producer.WithCredentials(user),
		producer.WithGroupName(topic), producer.WithInstanceName(topic), producer.WithQueueSelector(selector))
	check(err)
	check(sender.Start())
	for number, start := 0, time.Now(); time.Since(start) < lifetime; number++ {
		time.Sleep(200 * time.Millisecond)
		if _, err := os.Stat(os.Args[4]); err != nil {
			continue
		}
		message := primitive.NewMessage(topic, []byte(strconv.Itoa(number))).WithShardingKey(strconv.Itoa(number % keys))
		began := time.Now().UnixMilli()
		if result, err := sender.SendSync(context.Background(), message); err != nil {
			fmt.Println("failed", topic, number, err)
		} else {
			fmt.Println("sent", topic, number, result.MessageQueue.BrokerName, began)
		}
	}
}

func main() {
	rlog.SetLogLevel("warn")
	for _, topic := range []string{"go-plain", "go-ordered", "go-broadcast"} {
		consume(topic, 0)
		consume(topic, 1)
		go produce(topic)
	}
	fmt.Println("ready")
	time.Sleep(lifetime)
}
